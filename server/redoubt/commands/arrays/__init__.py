"""Commands on arrays. Start with `array`."""
