"""Re-protection: a VM whose standby node stays away gets a new copy of its disks on another node."""
