# The cluster that the guides use: three shards with one replica each, and data in memory only.
# The Pods run the operator's default server image. Set spec.image to use another image.
#
# Guide: docs/getting-started/quick-start.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: demo
spec:
  shards: 3
  replicasPerShard: 1
  update:
    surge: true  # A rolling update adds a member before it removes one.
  network:
    stableAddresses: true  # Clients keep working when Pods are replaced.
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
