"""Channels that alerts are sent to: e-mail, webhooks and heartbeats.

The agent starts the reconcilers of ``sending`` itself, on a witness too: they need the status of the Raft process.
"""
