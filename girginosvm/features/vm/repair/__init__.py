"""Repairs of the system in a VM, and the password that cloud-init gives to root."""
