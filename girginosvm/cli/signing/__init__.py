"""Local commands that sign something with an Ed25519 key."""
