"""The status fields that hold a whole spec as JSON text.

A spec can contain environment values and ACL passwords, so the report redacts these fields and the console
leaves them out.
"""

from typing import Final

STORED_SPECS: Final = frozenset({"lastValidSpec", "lastWorkingSpec"})
