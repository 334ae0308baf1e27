"""The file format of a backup of the center (ADR 0045)."""
