"""Commands on the state of a connection: logins, transactions and Pub/Sub. Start with `connection`."""
