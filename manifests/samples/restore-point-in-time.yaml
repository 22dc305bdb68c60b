# Creates a cluster from the archive of archive.yaml, as of a point in time.
#
# Create the credentials first:
#   kubectl create secret generic store \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#
# Guide: docs/how-to/point-in-time-recovery.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: restored-pitr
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
  bootstrap:  # Cannot be changed after the cluster is created.
    backup:
      time: "2026-01-31T14:05:00Z"  # Replace with a recoverable time, or with latest.
      source: default/archived  # Namespace and name of the archived cluster.
      store:
        s3:
          bucket: backups
          prefix: archived
          endpoint: https://s3.example.com  # Omit for Amazon S3.
          credentialsSecretName: store
