"""The kinds of storage, and what features may ask of their pools and disks."""
