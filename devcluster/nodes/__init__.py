"""Several real Kubernetes nodes on one machine: `python -m devcluster.nodes up`, as root.

Each node runs kubelet, containerd and kube-proxy in its own network, mount and PID namespaces, and has its
own disk. Start with `cluster.py`. docs/development/realnode.md is the guide.
"""
