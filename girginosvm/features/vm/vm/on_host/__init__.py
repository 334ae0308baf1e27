"""What the node of a VM does on its host: it observes, plans, acts and reports."""
