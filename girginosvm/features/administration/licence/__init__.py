"""Modules: the parts of the product that can be switched off, and their licences."""
