"""The load and the log of each host. Each node keeps its own; nothing of it enters the Raft log."""
