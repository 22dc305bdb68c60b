"""Commands on sets. Start with `set`."""
