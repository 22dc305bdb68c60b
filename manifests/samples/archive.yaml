# Archives every write to S3 for point-in-time recovery (PITR).
#
# Create the credentials first:
#   kubectl create secret generic store \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#
# Guide: docs/how-to/point-in-time-recovery.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: archived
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
    repl-backlog-size: 16mb  # Must hold the writes made during an archiver restart.
  archive:
    uploadInterval: 5s  # Losing the whole cluster loses the writes since the last upload.
    baseBackupInterval: 1d
    retention: 7d
    store:
      s3:
        bucket: backups
        prefix: archived
        endpoint: https://s3.example.com  # Omit for Amazon S3.
        credentialsSecretName: store
