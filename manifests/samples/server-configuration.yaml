# redis.conf directives. Values are strings, so quote numbers, yes and no.
#
# Guide: docs/how-to/server-configuration.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: server-configuration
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
  config:
    notify-keyspace-events: Ex  # Keyspace notifications for expired keys.
    slowlog-log-slower-than: "5000"
    repl-backlog-size: 8mb
    tcp-backlog: "1024"  # Changing this directive starts a rolling update.
