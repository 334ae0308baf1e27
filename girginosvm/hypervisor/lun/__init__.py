"""One LUN for all nodes: its paths, its reservation, its gate and its logical volumes."""
