"""Decides which node may write to a LUN that all nodes reach: its admission, its fence, its volumes and the turn."""
