"""Turns the words of a command line into a request, and helps to type them."""
