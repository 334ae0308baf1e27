"""Restores of backups: as a new VM, or in place."""
