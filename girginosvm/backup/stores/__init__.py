"""Reads and writes the files at a destination: a directory and a REST server by ourselves, others through rclone."""

from girginosvm.backup.stores.destination import Destination, open_destination

__all__ = ["Destination", "open_destination"]
