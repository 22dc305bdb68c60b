"""Decides whether a start loads the RDB file or the AOF, and whether the other one must be kept.

A change of the persistence mode leaves the files of the earlier mode behind, so `appendonly` does not say
which files are newer. Their positions in the replication stream do. A managed server loads the newer files. A
standalone server loads the files that `appendonly` selects, as Redis does.
"""

from __future__ import annotations

from redoubt.startup.positions import FilePosition


def newest(configured: FilePosition, other: FilePosition) -> FilePosition:
    """Return the files with the newest data. In doubt, return the files that `appendonly` selects."""
    if not (configured.exists and other.exists):
        return other if other.exists else configured
    if not (configured.is_known() and other.is_known()):
        return configured if may_be_newer(configured, other) else other
    is_ahead = (other.epoch, other.offset) > (configured.epoch, configured.offset)
    if other.contains(configured):
        return other if is_ahead or not configured.contains(other) else configured
    return other if is_ahead and may_be_newer(other, configured) else configured


def may_be_newer(unused: FilePosition, loaded: FilePosition) -> bool:
    """Return whether the unused files may have writes that came after the loaded data."""
    if not unused.exists or loaded.contains(unused):
        return False
    if unused.contains(loaded):
        return True
    # The histories have diverged, or are unknown. A later base file has replaced the snapshot's data.
    if not unused.is_aof and 0 < unused.created_s < loaded.created_s:
        return False
    # A promotion has replaced the data of a lower epoch. Its own writes went to a diverged file.
    return not (unused.is_known() and loaded.is_known() and unused.epoch < loaded.epoch)
