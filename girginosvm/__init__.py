"""Virtual machines that stay alive, on plain AlmaLinux or Debian hosts, without anything else."""

__version__ = "0.5.0"
