"""Turns an adopted VM into an ordinary one, with copies of its disks in a storage pool."""
