"""Copies of the disks of a VM: as an image for new VMs, or as an export that a user downloads."""
