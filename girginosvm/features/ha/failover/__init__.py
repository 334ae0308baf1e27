"""Failovers of replicated VMs, their settings, and the paused QEMU that makes them faster."""
