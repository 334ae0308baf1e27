"""Customers and their projects. An object belongs to the customer of its project."""
