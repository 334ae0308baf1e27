"""Prints results, progress and questions."""
