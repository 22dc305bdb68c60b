"""Commands that configure, inspect, save and stop the server. Start with `server`."""
