"""Moves former disks with snapshots, and their saved memory, with a VM (``docs/adr/0066-snapshot-volumes.md``)."""
