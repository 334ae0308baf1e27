"""Quotas: limits for what a customer or a project may have. ``usage`` reports every change of their use."""
