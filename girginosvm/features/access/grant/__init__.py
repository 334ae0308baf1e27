"""Roles in single projects, for users, groups of identity providers and API tokens."""
