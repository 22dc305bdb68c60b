"""The planner: a pure function from the spec, an observation and the time to actions and a status.

Read planner.py first. It calls every rule in order of priority. A package imports only the rows below it:

    status                     conditions, the shard table and Events
    backup, scaling, rollout   backups and restores, resharding and autoscaling, updates and hibernation
    members, tls               Pods and cluster membership, certificates and TLS phases
    auth, config               passwords and ACL users, server directives
    durability                 synchronous replication
    failover                   the choice of masters
    network                    Services and external access
    owned                      applying owned resources, PodDisruptionBudgets and volumes
    core                       the cluster view that rules read and the draft that rules write
    manifests                  builders of Pods and other Kubernetes objects
"""
