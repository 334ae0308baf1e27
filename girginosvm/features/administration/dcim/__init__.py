"""Sites, racks, devices and cables, what fails with each of them, and the inventory."""
