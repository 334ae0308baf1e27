"""What a restored cluster knows of its VMs from the backup, and what has become of each since."""
