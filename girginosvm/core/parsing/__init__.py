"""Parsers for what users type or bring in files."""
