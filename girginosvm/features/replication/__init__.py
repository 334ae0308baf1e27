"""Replicated disks, and what else a standby node needs to take a VM over."""
