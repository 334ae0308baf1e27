"""Restore tests: a backup is restored to a temporary VM without network, which is started and deleted again."""
