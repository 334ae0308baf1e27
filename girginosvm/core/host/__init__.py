"""What features and drivers share about a host: data types, limits and names."""
