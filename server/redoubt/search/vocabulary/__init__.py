"""The lookups that need no query pipeline: tag values, spelling, completions and documents by key."""
