"""Commands on streams and their consumer groups. Start with `stream`."""
