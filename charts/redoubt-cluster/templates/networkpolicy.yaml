{{- if .Values.networkPolicy.enabled }}
{{- $name := .Values.name | default .Release.Name }}
{{- $ports := .Files.Get "files/ports.yaml" | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
    {{- with .Values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  podSelector:
    matchLabels:
      redoubt.dev/cluster: {{ $name | quote }}
  policyTypes: [Ingress]
  ingress:
    # Allow replication and cluster bus traffic between the cluster's Pods.
    - from:
        - podSelector:
            matchLabels:
              redoubt.dev/cluster: {{ $name | quote }}
    - ports: {{- toYaml $ports.clients | nindent 8 }}
        {{- if hasKey (.Values.network | default dict) "stableAddresses" }}
        {{- toYaml $ports.stableAddresses | nindent 8 }}
        {{- end }}
        {{- if .Values.expose }}
        {{- toYaml $ports.expose | nindent 8 }}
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
    - ports: {{- toYaml $ports.metrics | nindent 8 }}
      {{- with .Values.networkPolicy.metrics }}
      from: {{- toYaml . | nindent 8 }}
        # The operator always needs access to manage the cluster.
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
      {{- end }}
{{- end }}
