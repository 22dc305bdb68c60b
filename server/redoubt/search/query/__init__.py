"""The query language: `parser.py` reads a query, `planner.py` binds it, and `matching.py` runs it."""

from redoubt.search.query.matching import Matches, count_terms, explain, match
from redoubt.search.query.options import MatchOptions
from redoubt.search.query.parser import parse
from redoubt.search.query.syntax import Query

__all__ = ["MatchOptions", "Matches", "Query", "count_terms", "explain", "match", "parse"]
