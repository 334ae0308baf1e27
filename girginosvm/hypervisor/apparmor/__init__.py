"""AppArmor, with which libvirt confines each QEMU on Debian (docs/security/apparmor.md)."""
