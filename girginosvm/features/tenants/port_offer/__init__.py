"""The ports of the nodes that tenants may forward to their VMs."""
