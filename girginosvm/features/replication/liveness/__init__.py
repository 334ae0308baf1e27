"""Finds failed hosts within a second, by probes that their kernels answer."""
