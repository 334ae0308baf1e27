"""Readers of the files in which Linux guests configure their network. Nothing in the files is trusted."""
