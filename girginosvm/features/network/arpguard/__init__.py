"""The ARP guard: binds the address of a gateway to its MAC addresses on a bridge."""
