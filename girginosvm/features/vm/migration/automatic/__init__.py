"""Decides when a node starts the moves that it wants by itself, for whatever reason, and starts them."""
