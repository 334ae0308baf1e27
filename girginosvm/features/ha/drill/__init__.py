"""Drills: what would happen if nodes failed now, tests of standby nodes, and what those have proved."""
