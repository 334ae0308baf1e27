"""The routes of tenants, by subject. Each module lists its own in ``ACTIONS``."""
