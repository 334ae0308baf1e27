"""The table of connections of the kernel: what guests may put into it, and when their entries end."""
