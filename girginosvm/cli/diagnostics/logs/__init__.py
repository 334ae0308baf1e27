"""``doctor logs``: finds known causes of faults in the logs of a host. It needs no running service."""
