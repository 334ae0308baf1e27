"""Backups of the center: archives of the cluster's database and keys."""
