"""MAC addresses, and changes to the leases of an interface that exists."""
