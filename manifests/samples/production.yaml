# For production: two replicas per shard, an append-only file, TLS and ACL users.
# Needs three nodes, each with 3 CPUs and 6Gi free, and a default StorageClass.
# Set spec.image to a release image in your registry.
# For backups, add backups/schedule.yaml with `clusterName: production`.
#
# Create the passwords first:
#   kubectl create secret generic app-password --from-literal=password="$(openssl rand -hex 24)"
#   kubectl create secret generic admin-password --from-literal=password="$(openssl rand -hex 24)"
#
# Guide: docs/getting-started/production-checklist.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: production
spec:
  shards: 3
  replicasPerShard: 2  # A shard keeps two copies while one Pod is replaced.
  durability:
    mode: Asynchronous  # With Synchronous, a failover loses no acknowledged write: docs/how-to/storage.md
  network:
    stableAddresses: true  # Clients keep working when Pods are replaced.
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 2Gi  # The operator derives maxmemory from this limit. Search indexes count toward it.
  storage:
    size: 10Gi
    reclaim: Retain
  persistence:
    mode: aof
    fsync: everysec
  placement:
    spread:
      nodes: Required
      zones: Preferred
  tls:
    mode: Required
  auth:
    defaultUser: Disabled
  users:
    - name: admin  # For `kubectl redoubt connect`.
      passwordSecretName: admin-password
      acl: ["~*", "&*", "+@all"]
    - name: app
      passwordSecretName: app-password
      acl: ["~*", "&*", "+@all", "-@dangerous", "+info"]
