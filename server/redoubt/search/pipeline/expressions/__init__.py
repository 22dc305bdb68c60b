"""The expression language of APPLY and FILTER.

`parser` compiles an expression to a function of a row. `operators`, `functions` and `times` define what the
expression computes.

Reference: https://redis.io/docs/latest/develop/ai/search-and-query/advanced-concepts/aggregations/
"""
