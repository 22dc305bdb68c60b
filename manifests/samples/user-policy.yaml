# A cluster that accepts RedoubtUsers from two namespaces. Each namespace has its own key and channel prefix.
#
# Guide: docs/how-to/authentication.md#redoubtusers
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: shared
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
  userPolicy:
    namespaces: [web, billing]
    keys: ["$(NAMESPACE):*"]
    defaultLimits: {connections: 200, commandsPerSecond: 5000}
    maxLimits: {connections: 500, cpu: 250m, bandwidth: 50Mi}
