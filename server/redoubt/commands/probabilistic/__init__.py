"""Commands on Bloom filters and HyperLogLogs. Start with `bloom` or `hyperloglog`."""
