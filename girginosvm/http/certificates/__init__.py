"""TLS with the certificates of the cluster, and the answers to the challenges of a public CA."""
