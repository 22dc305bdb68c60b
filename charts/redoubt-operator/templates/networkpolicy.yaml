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
    {{- $rule := first (.Files.Get "files/network-policy.yaml" | fromYaml).spec.ingress }}
    - ports: {{- toYaml $rule.ports | nindent 8 }}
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
spec: {{- toYaml ($.Files.Get "files/bus-policy.yaml" | fromYaml).spec | nindent 2 }}
{{- end }}
{{- end }}
