# Creates a cluster from the backup of backups/s3.yaml. The number of shards can differ from the backup's.
#
# Create the credentials first:
#   kubectl create secret generic store \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#
# Guide: docs/how-to/backup.md#restore-a-backup
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: restored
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
      name: demo-s3  # status.name of the RedoubtBackup.
      # encryptionSecretName: backup-key  # Required for an encrypted backup.
      store:
        s3:
          bucket: backups
          prefix: demo
          endpoint: https://s3.example.com  # Omit for Amazon S3.
          credentialsSecretName: store
