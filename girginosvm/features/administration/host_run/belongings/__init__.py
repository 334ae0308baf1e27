"""What a host had before its turn, and the comparison with what it has afterwards."""
