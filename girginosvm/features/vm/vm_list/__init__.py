"""The list of VMs: a table with each field by which VMs are filtered and sorted, and an index for each of them."""
