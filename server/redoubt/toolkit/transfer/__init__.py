"""Move a dataset between servers: the parts that `redoubt-backup` and `redoubt-follow` share.

Start with `errors.py`, because every expected failure is a TransferError.

    connections    connections (timeouts and login), secret_files
    reading        source (finds the masters) -> replication_link -> spool
    writing        key_sender -> targets, target_snapshots
    command line   login_options, option_aliases, monitoring, progress, error_hints, formatting, stop_signals
"""
