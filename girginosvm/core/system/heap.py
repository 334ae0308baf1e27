"""Gives memory that C libraries have freed back to the kernel."""

import ctypes


def trim_heap() -> None:
    """Release the free pages of all heaps (malloc_trim(3)). By itself, malloc releases only those at a heap's end."""
    ctypes.CDLL(None).malloc_trim(0)
