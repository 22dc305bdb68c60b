"""The path of every command, from request bytes to reply bytes.

Read the modules in call order: `pipeline` parses requests and encodes replies, `dispatcher` executes and
propagates one command, and `admission` checks the rare conditions that can refuse a command. `fair_queue`
delays heavy and rate-limited clients. This is the hot path, so follow
"Code that mypyc compiles" in CONTRIBUTING.md.
"""
