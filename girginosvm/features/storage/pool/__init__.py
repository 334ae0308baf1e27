"""Storage pools and retained disks, the space that disks occupy, and overcommit."""
