"""Work that only proposes what is due, and the rule that says which node does it for the cluster."""
