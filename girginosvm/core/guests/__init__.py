"""What features and drivers share about the state of a guest."""
