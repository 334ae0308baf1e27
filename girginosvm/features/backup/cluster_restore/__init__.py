"""What follows a restore of the center: the hosts bring their VMs back, and a user confirms the result."""
