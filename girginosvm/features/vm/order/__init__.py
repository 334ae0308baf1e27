"""What is sold with a VM: what its plan includes, what its order adds, and its location."""
