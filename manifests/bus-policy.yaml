# Restricts the cluster bus (16379) to the Redoubt server Pods of the namespace.
# The ports for clients (6379, 6381), Sentinel clients (26379), external clients (6380) and metrics (9121) stay open.
# Add `from` to the first rule to restrict those ports too.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: redoubt-bus
spec:
  podSelector:
    matchExpressions:
      - key: redoubt.dev/cluster
        operator: Exists
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 6379
          protocol: TCP
        - port: 26379
          protocol: TCP
        - port: 6380
          protocol: TCP
        - port: 6381
          protocol: TCP
        - port: 9121
          protocol: TCP
    - ports:
        - port: 16379
          protocol: TCP
      from:
        - podSelector:
            matchExpressions:
              - key: redoubt.dev/cluster
                operator: Exists
