"""Nodes: the hosts of the cluster, and the placement of VMs on them."""
