"""What tenants do with the VMs of their customer, and what is offered to them."""
