"""Paused and hibernated VMs."""
