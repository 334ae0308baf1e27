"""Replicated disks: DRBD keeps the disks of a VM equal on two nodes."""
