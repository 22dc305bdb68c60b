"""Commands on sorted sets, which also store geospatial indexes. Start with `sorted_set`."""
