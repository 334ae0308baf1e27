"""Storage pools, images, and the health of the disks below them."""
