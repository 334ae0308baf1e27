"""Learns the changes of a disk from snapshots of its storage (docs/adr/0157-changes-from-storage-snapshots.md)."""
