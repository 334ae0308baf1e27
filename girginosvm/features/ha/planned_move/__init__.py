"""Moves of replicated VMs before a shutdown, after a lost disk or uplink, and back after a failover."""
