"""Imports of VMs from files, from other platforms and from physical hosts (ADR 0075)."""
