"""Copies of backups at a second destination."""
