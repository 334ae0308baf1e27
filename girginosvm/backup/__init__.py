"""The formats of backups, and the transfer to their destinations."""
