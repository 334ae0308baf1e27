"""The network cards, bonds and bridges of hosts. Each node reads its own; nothing of it enters the log."""
