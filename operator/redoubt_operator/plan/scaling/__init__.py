"""Changes to the size of a cluster: resharding and autoscaling. Read resharding.py first."""
