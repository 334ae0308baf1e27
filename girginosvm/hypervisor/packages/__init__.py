"""Upgrades the packages of the host with dnf or apt, chooses its kernel, and reboots it."""
