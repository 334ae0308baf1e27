"""What the customers of a hosting company do themselves, and what they are billed for."""
