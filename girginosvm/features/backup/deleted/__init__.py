"""Deleted backups, which can be brought back for some days, and the rules for deletions."""
