"""Backup policies: which VMs are backed up when, and how many backups stay (ADR 0047)."""
