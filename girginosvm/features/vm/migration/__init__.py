"""Moves VMs, running or off, with their disks to another node."""
