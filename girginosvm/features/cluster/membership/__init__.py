"""Membership: the nodes of the cluster, how they join and leave, and which of them vote and lead."""
