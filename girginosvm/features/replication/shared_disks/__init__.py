"""Keeps a second node from writing to the disks of a VM in a shared pool, and protects such a VM without a copy."""
