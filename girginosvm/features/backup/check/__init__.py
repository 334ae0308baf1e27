"""Verification of backups: on request, and a quarter of each repository every week, followed by a prune."""
