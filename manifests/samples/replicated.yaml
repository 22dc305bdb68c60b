# One master with two replicas, for clients without cluster support. Connect to redis://replicated:6379.
# Sentinel clients use port 26379 and the master name "replicated".
#
# Guide: docs/concepts/topologies.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: replicated
spec:
  topology: Replicated
  standalone: true  # Clients that probe with CLUSTER SLOTS see a standalone Redis too.
  replicasPerShard: 2  # With three members, failover works without the operator.
  failover:
    tieBreaker: true  # The default. Where the members lack a majority, the operator decides.
  maxReplicaLag: 16Mi  # The Service replicated-replicas omits replicas that lag by more.
  update:
    surge: true  # A rolling update adds a member before it removes one.
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 256Mi
  storage:
    size: 1Gi
