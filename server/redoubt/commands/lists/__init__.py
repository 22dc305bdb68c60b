"""Commands on lists. Start with `list`."""
