"""Networks, their addresses, and the filters of VMs."""
