"""Exports the disks of VMs for backups, and reads them (``docs/adr/0041-disk-exports.md``)."""
