"""The commands that read words instead of documents: tag values, spelling and completions."""
