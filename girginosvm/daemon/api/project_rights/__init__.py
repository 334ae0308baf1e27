"""Admits the requests of users and API tokens that have roles in single projects."""
