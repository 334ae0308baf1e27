"""A separate network for replicated disks: the address of each node there, and the one that each copy uses."""
