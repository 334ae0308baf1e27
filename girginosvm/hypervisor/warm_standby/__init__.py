"""Paused QEMUs that wait for a failover, on a host with libvirt."""
