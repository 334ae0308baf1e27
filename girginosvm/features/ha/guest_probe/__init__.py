"""Finds guests that hang while their host works, and resets them."""
