"""The applications of `bench.applications`. Each runs as a separate program with its own libraries.

A program takes a port of 127.0.0.1 as its argument. For each number on standard input, the program completes
and verifies that many units of work, and prints "done". At the end of its input, the program verifies the
state of the server and exits. Any failure gives a nonzero exit code.

The payloads and the library versions define the benchmark. Do not change them to improve a result.
REDIS_PASSWORD holds the password of the server, or is empty. If SSL_CERT_FILE names a CA, the port uses TLS.
"""
