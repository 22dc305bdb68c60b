{{- $selector := include "redoubt-operator.selector" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "redoubt-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "redoubt-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
        {{- with mergeOverwrite (deepCopy .Values.extraLabels) .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- $found := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" }}
      {{- $annotations := .Values.serviceMonitor.enabled | ternary dict $found }}
      {{- $annotations = kindIs "invalid" .Values.podAnnotations | ternary $annotations .Values.podAnnotations }}
      {{- /* Otherwise Cluster Autoscaler keeps every node with an operator Pod, because of its emptyDir. */}}
      {{- $evictable := dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "true" }}
      annotations: {{- mergeOverwrite $evictable $annotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "redoubt-operator.serviceAccount" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.podSecurityContext }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if kindIs "invalid" .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
      {{- else }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if kindIs "invalid" .Values.affinity }}
      # Unlike required anti-affinity, this also allows a single node, and a rolling update on two nodes.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "redoubt-operator.image" . }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [redoubt-operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: REDOUBT_HTTP_ADDRESS
              value: $(POD_IP)
            {{- with .Values.watchNamespaces }}
            - name: REDOUBT_WATCH_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if not .Values.watchNodes }}
            - name: REDOUBT_WATCH_NODES
              value: "no"
            {{- end }}
            {{- if not .Values.console.enabled }}
            - name: REDOUBT_CONSOLE_PORT
              value: "0"
            {{- end }}
            {{- if ne .Values.logLevel "info" }}
            - name: REDOUBT_LOG_LEVEL
              value: {{ .Values.logLevel }}
            {{- end }}
            {{- if .Values.watchNamespaces }}
            # With namespace-scoped Roles, the operator cannot read its own Pod to find this image.
            - name: REDOUBT_BACKUP_IMAGE
              value: {{ include "redoubt-operator.image" . }}
            {{- end }}
            {{- with .Values.serverImage }}
            - name: REDOUBT_SERVER_IMAGE
              value: {{ . }}
            {{- end }}
            {{- with .Values.imagePullSecrets }}
            - name: REDOUBT_IMAGE_PULL_SECRETS
              value: "{{ range $index, $secret := . }}{{ if $index }},{{ end }}{{ $secret.name }}{{ end }}"
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: http
              containerPort: 8080
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 5
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.securityContext }}
          securityContext: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
