"""The package manager of Debian: apt, dpkg, and GRUB with the menu that update-grub writes."""
