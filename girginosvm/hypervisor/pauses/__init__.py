"""Finds out why a guest is paused, on a host with libvirt."""
