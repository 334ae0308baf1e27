"""Reserved memory: each node keeps free what it would need to take over the VMs of a failed node or failure domain."""
