# Starts planned rolling updates and rebalancing only on Sundays from 02:00 to 06:00.
#
# Guide: docs/how-to/maintenance.md#maintenance-window
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: maintenance-window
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
  maintenanceWindow:
    schedule: "0 2 * * SUN"
    duration: 4h
    timeZone: Europe/Berlin
