"""High availability: failovers, the moves that avoid or undo them, and drills."""
