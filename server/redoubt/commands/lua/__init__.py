"""Commands that load and run Lua scripts and functions. Start with `script`."""
