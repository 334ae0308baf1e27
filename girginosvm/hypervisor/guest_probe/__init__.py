"""Finds out whether guests work: by frames in their taps, by their agents, and by their counters."""
