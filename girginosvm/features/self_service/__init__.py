"""What tenants do with the VMs of their customer: the routes, and the check of the owner when a command is applied."""
