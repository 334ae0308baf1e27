"""Backups of VMs and of the center, and their restores."""
