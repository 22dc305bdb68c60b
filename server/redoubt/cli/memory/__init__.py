"""`redoubt-cli --memory-advice`: estimate how much memory each known optimization would save.

Start with `advisor.py`. It samples keys (`sampling.py`) and evaluates `optimizations.py` on the sample.
`profile.py` is the separate mode `--memory-profile`.
"""
