# A custom image, Pod settings and rolling update limits.
# Replace the image, the pull Secret and the node label with your own.
#
# Guide: docs/how-to/customization.md#scheduling
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: pod-template
spec:
  shards: 3
  replicasPerShard: 1
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  image: registry.example.com/redoubt/redoubt-server:0.1.0
  podTemplate:
    labels:
      team: shop
    annotations:
      example.com/owner: shop
    imagePullPolicy: IfNotPresent
    imagePullSecrets:
      - name: registry-credentials
    nodeSelector:
      example.com/pool: memory
    tolerations:
      - key: example.com/pool
        operator: Equal
        value: memory
        effect: NoSchedule
    terminationGracePeriodSeconds: 120  # Time for the switchover and the final snapshot.
    user: Image  # Use Platform on OpenShift, which assigns the user ID.
  update:
    maxConcurrentShards: 1  # Shards in a rolling update at the same time.
    maxConcurrentMigrations: 1  # Slot migrations at the same time.
