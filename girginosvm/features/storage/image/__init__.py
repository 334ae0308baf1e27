"""Images that VMs are created from."""
