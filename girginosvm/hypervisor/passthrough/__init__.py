"""Finds the PCI and USB devices of the host, and describes them for libvirt, which gives them to guests."""
