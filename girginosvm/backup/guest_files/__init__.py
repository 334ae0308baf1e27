"""Reads the files in the disks of a guest with libguestfs."""
