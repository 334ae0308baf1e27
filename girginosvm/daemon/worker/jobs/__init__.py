"""The functions that workers run. Each is named by a subclass of ``core.backup.jobs.Job``."""
