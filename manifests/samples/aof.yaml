# Append-only file (AOF) persistence on volumes that are deleted with the cluster.
#
# Guide: docs/how-to/storage.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: aof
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
  storage:
    size: 2Gi
    # className: fast-ssd  # Default: the default StorageClass.
    reclaim: Delete  # Deleting the cluster deletes its data. Default: Retain.
  persistence:
    mode: aof
    fsync: everysec  # always, everysec or "no"
