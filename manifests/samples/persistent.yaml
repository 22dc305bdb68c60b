# A cluster with a volume for each Pod and RDB snapshots. The volumes remain if you delete the cluster.
#
# Guide: docs/how-to/storage.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: persistent
spec:
  shards: 3
  replicasPerShard: 1
  network:
    stableAddresses: true
  resources:
    requests:
      cpu: 250m
      memory: 512Mi
    limits:
      memory: 512Mi
  storage:
    size: 1Gi
    reclaim: Retain
  persistence:
    mode: rdb
  config:
    save: "900 1 60 1000"
  placement:
    antiAffinity: Preferred
    zoneKey: topology.kubernetes.io/zone
  podTemplate:
    annotations:
      prometheus.io/scrape: "true"
      prometheus.io/port: "9121"
