"""Larger, added, removed and replaced disks of replicated VMs. ``hardware`` and ``guest`` have the commands."""
