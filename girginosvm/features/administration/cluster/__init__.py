"""The cluster itself: its first start, key and feature level, new hosts, and the comparison of its databases."""
