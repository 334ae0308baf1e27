"""What a failover needs on any kind of storage: a standby node, the protection with its epoch, and the leases."""
