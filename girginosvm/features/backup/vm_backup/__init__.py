"""Backups of VMs: making, listing, finding and deleting them."""
