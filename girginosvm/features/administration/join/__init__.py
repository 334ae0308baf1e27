"""Admits a node to the cluster, and takes over its VMs with all that other features have of them."""
