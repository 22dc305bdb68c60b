{{- if .Values.networkPolicy.enabled }}
{{- $name := .Values.name | default .Release.Name }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
    {{- with .Values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  podSelector:
    matchLabels:
      redoubt.dev/cluster: {{ $name }}
  policyTypes: [Ingress]
  ingress:
    # Allow replication and cluster bus traffic between the cluster's Pods.
    - from:
        - podSelector:
            matchLabels:
              redoubt.dev/cluster: {{ $name }}
    - ports:
        - port: 6379
          protocol: TCP
        - port: 26379
          protocol: TCP
        {{- if hasKey (.Values.network | default dict) "stableAddresses" }}
        - port: 6381
          protocol: TCP
        {{- end }}
        {{- if .Values.expose }}
        - port: 6380
          protocol: TCP
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
        # The operator always needs access to manage the cluster.
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-backup
      {{- end }}
    - ports:
        - port: 9121
          protocol: TCP
      {{- with .Values.networkPolicy.metrics }}
      from: {{- toYaml . | nindent 8 }}
        # The operator always needs access to manage the cluster.
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
      {{- end }}
{{- end }}
