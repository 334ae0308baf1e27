"""Reads and writes the files at a destination: a directory by ourselves, all other kinds through rclone."""

from girginosvm.backup.stores.destination import Destination, open_destination

__all__ = ["Destination", "open_destination"]
