"""Serves the panel, the documentation and the help pages of errors."""
