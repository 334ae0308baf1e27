"""Alerts: which problems last, and which of them are to be sent (ADR 0054)."""
