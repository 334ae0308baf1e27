"""Addresses: their history, reservations and announcements, their reverse DNS names, and forwarded ports."""
