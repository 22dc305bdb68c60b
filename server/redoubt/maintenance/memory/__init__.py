"""Keeps the real memory of the process below its hard limit. Start with `governor`."""
