"""LUNs for fake hosts. They send nothing: the array and the kernel of each host are in the state that all share."""
