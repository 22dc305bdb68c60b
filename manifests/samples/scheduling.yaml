# Keeps the members of each shard on different nodes and in different zones. Needs two zones.
#
# Guide: docs/how-to/customization.md#scheduling
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: scheduling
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
  placement:
    zoneKey: topology.kubernetes.io/zone
    spread:
      nodes: Required  # Required, Preferred or "Off"
      zones: Required
      masters: Preferred  # Balance the masters across zones and nodes.
