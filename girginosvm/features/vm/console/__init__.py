"""Interactive consoles of VMs: the serial port and the screen."""
