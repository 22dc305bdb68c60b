# Every field of the RedoubtCluster spec is also a top-level value (docs/reference/api.md). For example:
#
#   shards: 3
#   replicasPerShard: 1
#   network:
#     stableAddresses: true
#   durability:
#     mode: Synchronous
#   resources:
#     limits:
#       memory: 256Mi
#
# Fields that you omit are left out of the resource and use the operator's defaults.

# For the `condition` of a parent chart. This chart does not read the value.
enabled: true

# Name of the cluster. Defaults to the release name.
name: ""
labels: {}
annotations: {}

# Restrict the cluster bus to the cluster's own Pods.
# `clients` and `metrics` list the NetworkPolicy peers for those ports. An empty list allows all sources.
networkPolicy:
  enabled: false
  clients: []
  metrics: []
