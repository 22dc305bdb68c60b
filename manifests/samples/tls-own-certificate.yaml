# TLS with your own certificate.
#
# The certificate must allow server and client authentication, and be valid for
# *.private-ca-members.<namespace>.svc. Create its Secret first:
#   kubectl create secret generic private-ca-certificate --type=kubernetes.io/tls \
#     --from-file=tls.crt --from-file=tls.key --from-file=ca.crt
#
# Guide: docs/how-to/tls.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: private-ca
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
  tls:
    mode: Required
    certificateSecretName: private-ca-certificate
