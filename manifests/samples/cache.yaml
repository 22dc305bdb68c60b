# A cache without replicas. A full shard evicts its least recently used keys.
#
# Guide: docs/how-to/size-a-cache.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: cache
spec:
  shards: 2
  replicasPerShard: 0
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 256Mi
  memory:
    evictionPolicy: allkeys-lru
    percentOfLimit: 60
  monitor:
    intervalSeconds: 5
