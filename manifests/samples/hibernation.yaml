# Stops all Pods at night and on weekends, and keeps the data on the volumes.
#
# Guide: docs/how-to/scaling.md#hibernation
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: hibernation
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
  storage:  # Hibernation requires storage.
    size: 1Gi
  hibernate: false  # true stops the cluster immediately.
  hibernationSchedule:
    sleep: "0 20 * * 1-5"
    wake: "0 7 * * 1-5"
    timeZone: Europe/Berlin
