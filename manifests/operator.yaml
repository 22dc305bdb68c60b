# Two replicas with leader election. The standby takes over when the leader releases the Lease redoubt-operator,
# or does not renew the Lease for 5 to 15 seconds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: redoubt-operator
  namespace: redoubt-system
  labels:
    app.kubernetes.io/name: redoubt-operator
    app.kubernetes.io/instance: redoubt-operator
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: redoubt-operator
      app.kubernetes.io/instance: redoubt-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: redoubt-operator
        app.kubernetes.io/instance: redoubt-operator
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict: "true"
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
    spec:
      serviceAccountName: redoubt-operator
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: redoubt-operator
                    app.kubernetes.io/instance: redoubt-operator
      # Unlike required anti-affinity, this also allows a single node, and a rolling update on two nodes.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
              app.kubernetes.io/instance: redoubt-operator
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: redoubt-operator
              app.kubernetes.io/instance: redoubt-operator
      containers:
        - name: operator
          image: redoubt-operator:0.1.0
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
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redoubt-operator
  namespace: redoubt-system
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: redoubt-operator
      app.kubernetes.io/instance: redoubt-operator
