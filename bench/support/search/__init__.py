"""The parts of `bench.search`. Start with `corpus` and `node`."""
