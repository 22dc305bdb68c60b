# External access through load balancers: one for each member and one more, so seven in total.
#
# Guide: docs/how-to/external-access.md
apiVersion: redoubt.dev/v1alpha1
kind: RedoubtCluster
metadata:
  name: expose-loadbalancer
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
  expose:
    type: LoadBalancer
    sourceRanges: [10.0.0.0/8]
    annotations:  # Replace with the annotations of your cloud provider.
      example.com/load-balancer-scheme: internal
    # loadBalancerClass: example.com/internal
