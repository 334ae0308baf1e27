"""Decides whether and where a VM can move, before its migration starts."""
