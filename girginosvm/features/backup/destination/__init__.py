"""Where backups go, and the recovery key that they are encrypted with."""
