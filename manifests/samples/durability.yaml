# Synchronous replication: a failover loses no acknowledged write.
#
# Guide: docs/how-to/storage.md#enable-synchronous-replication
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: durability
spec:
  shards: 3
  replicasPerShard: 2  # One more than durability.replicas, so that writes continue when a member fails.
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  durability:
    mode: Synchronous
    replicas: 1
    whenUnavailable: Block  # or Degrade
    fsync: true  # Requires the storage and persistence settings below.
  storage:
    size: 2Gi
  persistence:
    mode: aof
    fsync: always
