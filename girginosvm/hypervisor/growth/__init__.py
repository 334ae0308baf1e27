"""Adds vCPUs and memory to running guests."""
