{{- /* After `helm upgrade --reuse-values` from an older chart, the values have no `selftest`. */}}
{{- $test := .Values.selftest | default dict }}
{{- if dig "enabled" true $test }}
{{- $name := printf "%s-selftest" (include "redoubt-operator.name" .) }}
{{- $namespace := $test.namespace | default (first .Values.watchNamespaces) | default .Release.Namespace }}
{{- $spec := deepCopy ($test.spec | default dict) }}
{{- /* The labels must not match the selectors of the operator's Deployment and PodDisruptionBudget. */}}
{{- $labels := merge (dict "app.kubernetes.io/name" "redoubt-selftest") (include "redoubt-operator.labels" . | fromYaml) }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
rules:
  - apiGroups: [redoubt.dev]
    resources: [redoubtclusters]
    verbs: [create, get, patch, delete]
  - apiGroups: [redoubt.dev]
    resources: [redoubtbackups]
    verbs: [create, get, list, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, get, list, patch, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [create, list, delete]
  - apiGroups: [""]
    resources: [services, events]
    verbs: [list]
  {{- if dig "tls" "issuerRef" "" $spec }}
  # cert-manager leaves its Secret behind.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- toYaml $labels | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (deepCopy $labels) .Values.podLabels | toYaml | nindent 4 }}
  annotations:
    helm.sh/hook: test
    # The Pod stays for `helm test --logs`.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}
  # After SIGTERM, the test removes its cluster.
  terminationGracePeriodSeconds: 60
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.podSecurityContext }}
  securityContext: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: selftest
      image: {{ include "redoubt-operator.image" . }}
      {{- with .Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      command: [python3, -m, redoubt_operator.kubectl.selftest]
      args:
        - --namespace={{ $namespace }}
        - {{ printf "--spec=%s" (toJson $spec) | quote }}
        {{- with $test.timeoutSeconds }}
        - --timeout={{ . }}
        {{- end }}
      {{- with .Values.extraEnv }}
      env: {{- toYaml . | nindent 8 }}
      {{- end }}
      # Some policies reject a container without probes.
      readinessProbe: {exec: {command: ["true"]}, timeoutSeconds: 10}
      livenessProbe: {exec: {command: ["true"]}, timeoutSeconds: 10}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.securityContext }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - name: tmp
          mountPath: /tmp
  volumes:
    - name: tmp
      emptyDir: {}
{{- end }}
