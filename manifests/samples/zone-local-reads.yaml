# Replicas in three zones. Connections to redis://zone-local-reads-replicas:6379 stay in the client's zone.
#
# Guide: docs/how-to/connect.md#zone-local-reads
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: zone-local-reads
spec:
  topology: Replicated
  standalone: true
  replicasPerShard: 3
  resources:
    limits:
      memory: 256Mi
  placement:
    spread:
      zones: Preferred
  network:
    zoneLocalReads: true  # Needs Kubernetes 1.31 or later.
