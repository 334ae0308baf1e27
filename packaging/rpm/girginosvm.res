# With this, drbdadm(8) also shows the replicated disks of VMs. girginosvm itself does not need it.
include "/run/girginosvm/drbd/*.res";
