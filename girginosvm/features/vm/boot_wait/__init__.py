"""After a boot without a quorum, VMs on local disks wait until an entry of their node has gone through the log."""
