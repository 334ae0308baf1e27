"""Storage pools whose disks are encrypted with LUKS2, and the keys that the cluster keeps for them."""
