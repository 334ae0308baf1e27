"""Alerts, metrics and diagnostics."""
