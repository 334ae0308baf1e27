"""Diagnoses a node from its files, and collects the support bundle."""
