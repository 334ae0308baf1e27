"""Suspension: keeps a VM, or all VMs of a customer, off against the will of its users."""
