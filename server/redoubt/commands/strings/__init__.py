"""Commands on strings, including counters and bitmaps. Start with `string`."""
