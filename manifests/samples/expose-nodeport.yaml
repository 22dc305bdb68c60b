# External access through a NodePort Service for each member. Connect to status.externalAddress.
#
# Guide: docs/how-to/external-access.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: expose-nodeport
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
    type: NodePort
    nodeAddress: InternalIP  # Or ExternalIP.
