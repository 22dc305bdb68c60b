"""Commands on hashes and on the TTLs of their fields. Start with `hash`."""
