"""Usage: what each VM, retained disk, backup and VPC has used, for quotas and for billing systems."""
