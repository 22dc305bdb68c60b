"""`kubectl redoubt check`: validation, the production checklist and predictions. Start with command.py."""
