"""Parsers of uploaded files. They run in a child process without root (``reader``), never in the agent."""
