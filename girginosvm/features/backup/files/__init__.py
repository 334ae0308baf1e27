"""Single files in backups of VMs: listing and downloading them."""
