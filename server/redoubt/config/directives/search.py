"""Search directives.

`FT.CONFIG` reads and sets the same values under their names in RediSearch.
"""

from __future__ import annotations

from typing import Final

from redoubt.config.directives.directive import Directive
from redoubt.config.kinds import Choice, Integer, YesNo

ROWS: Final[list[Directive]] = [
    Directive(
        "search-indexing",
        YesNo(),
        "Whether the server builds indexes. With `no`, stored definitions are kept and can be dropped, but "
        "queries fail.",
        is_mutable=False,
    ),
    Directive(
        "search-save-indexes",
        YesNo(),
        "Whether snapshots and full syncs carry the words and vector graphs of indexes. With `no`, snapshots "
        "are smaller, and a server needs much longer to build its indexes after a load.",
    ),
    Directive(
        "search-timeout",
        Integer(),
        "Milliseconds after which a query without a `TIMEOUT` argument fails. 0 disables the timeout.",
    ),
    Directive(
        "search-on-timeout",
        Choice("fail"),
        "Result of a query that times out. Redoubt never returns a partial result, and refuses `return`.",
    ),
    Directive(
        "search-build-wait",
        Integer(),
        "Milliseconds that a query waits for an index that is still being built. The query then fails.",
    ),
    Directive("search-default-dialect", Integer(1, 4), "Dialect of a query without a `DIALECT` argument."),
    Directive("search-max-search-results", Integer(), "Highest `LIMIT` of `FT.SEARCH`."),
    Directive("search-max-aggregate-results", Integer(), "Highest `LIMIT` of `FT.AGGREGATE`."),
    Directive("search-min-prefix", Integer(1), "Minimum number of characters in a prefix query."),
    Directive(
        "search-max-prefix-expansions",
        Integer(1),
        "Maximum number of terms that one prefix, suffix, wildcard or fuzzy term may match.",
    ),
    Directive("search-cursor-max-idle", Integer(1), "Milliseconds after which an unused cursor is deleted."),
]
