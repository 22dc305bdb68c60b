# Autoscaling: the operator raises the memory limit first, and then adds shards.
#
# Guide: docs/how-to/scaling.md#autoscaling
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: autoscaling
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
  autoscaling:
    mode: Apply  # Recommend only writes the advice to status.autoscaling.
    memory:
      min: 256Mi
      max: 2Gi
    shards:
      min: 3
      max: 12
    commandsPerSecond: 50000  # Add shards if one master exceeds this rate.
    evictionsPerSecond: 100  # Grow if one member exceeds this rate.
    scaleDownDelay: 7d  # Keep the size that the busiest day of the week needs.
