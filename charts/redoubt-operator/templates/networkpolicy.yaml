{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "redoubt-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "redoubt-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "redoubt-operator.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 8080
          protocol: TCP
      {{- with .Values.networkPolicy.from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- range .Values.networkPolicy.clusterNamespaces }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "redoubt-operator.name" $ }}-bus
  namespace: {{ . }}
  labels: {{- include "redoubt-operator.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchExpressions:
      - key: redoubt.dev/cluster
        operator: Exists
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 6379
          protocol: TCP
        - port: 26379
          protocol: TCP
        - port: 6380
          protocol: TCP
        - port: 6381
          protocol: TCP
        - port: 9121
          protocol: TCP
    - ports:
        - port: 16379
          protocol: TCP
      from:
        - podSelector:
            matchExpressions:
              - key: redoubt.dev/cluster
                operator: Exists
{{- end }}
{{- end }}
