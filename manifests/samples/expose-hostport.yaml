# External access through host ports. The namespace needs the Pod Security level privileged.
#
# Guide: docs/how-to/external-access.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: expose-hostport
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
  tls:
    mode: Required
  expose:
    type: HostPort
    hostPort: 7000  # Each shard uses 16 ports, so this cluster uses 7000 to 7047.
