"""Certificates and TLS: those of the cluster, and the public one of the centers."""
