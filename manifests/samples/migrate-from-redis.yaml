# Copies the data of a running Redis or Valkey, and replicates its writes until you run
# "kubectl redoubt cutover migrated".
#
# Store the source's password first:
#   kubectl create secret generic old-redis --from-literal=password=...
#
# Guide: docs/how-to/migrate-from-redis.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: migrated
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
  bootstrap:  # Cannot be changed after the cluster is created.
    replicaOf:
      addresses: ["redis.example.com:6379"]  # A server, cluster nodes or Sentinels.
      passwordSecretName: old-redis
      # username: migration
      # masterName: mymaster  # Required if the addresses are Sentinels.
      # tls:
      #   caSecretName: old-redis-ca
