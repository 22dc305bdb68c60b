# Rotates the generated password in the Secret password-rotation-auth every 90 days.
#
# Guide: docs/how-to/authentication.md#the-clusters-password
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: password-rotation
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
  auth:
    rotateEvery: 90d
    keepPreviousFor: 24h  # Applications must load the new password within this time.
    # secretName: my-password  # Use your own Secret instead. The operator never rotates that Secret.
