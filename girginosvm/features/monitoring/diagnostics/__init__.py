"""Diagnostics: the quorum of the cluster, and the checks of `doctor`."""
