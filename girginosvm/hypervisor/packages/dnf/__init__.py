"""The package manager of AlmaLinux: dnf, rpm, and GRUB with an entry file for each kernel."""
