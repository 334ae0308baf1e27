"""Snapshots of VMs, and clones."""
