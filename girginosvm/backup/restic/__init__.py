"""Writes and reads restic repositories of format 2 (ADR 0040). Other packages use ``repository`` and ``program``."""
