"""DHCP: the setting of a network, and what a node tells each of its guests."""
