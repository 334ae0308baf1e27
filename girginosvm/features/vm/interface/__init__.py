"""Changes of an interface that a VM has: its addresses, its network and its MAC address."""
