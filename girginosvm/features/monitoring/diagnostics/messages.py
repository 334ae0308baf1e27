"""Messages and advice of `doctor` and `quorum`, by code, in English.

The panel has them in each of its languages (keys ``check.CODE`` and ``advice.CODE``). A test compares its English texts
with these.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from girginosvm.core.host.platform import NAMES, Platform
from girginosvm.core.texts.messages import Message, format_value
from girginosvm.features.monitoring.diagnostics.responses import Check, State

# The value ``why`` is the message of another program or process, and is not translated.
MESSAGES: Final = {
    "quorum.away": "{why}: no changes are possible through this node, and its data may be out of date",
    "quorum.halted": "this node has stopped applying changes, and its data is out of date: {why}",
    "quorum.lacking": "this node is still copying the cluster's data: {why}",
    "quorum.trouble": "{why}",
    "quorum.notice": "{why}",
    "quorum.never-led": "the cluster has no leader, so no changes are possible, although {here} of {voters} voting "
    "nodes are reachable",
    "quorum.unled": "the cluster has had no leader for {seconds} s, so no changes are possible, although {here} of "
    "{voters} voting nodes are reachable",
    "quorum.lost": "no quorum, so no changes are possible: {here} of {voters} voting nodes are reachable, and {need} "
    "are needed; unreachable: {names}",
    "quorum.cut-off": "this node reaches none of the voting nodes that it knows ({names}), so no changes are possible "
    "through it. If all of them were replaced while it was off, it has to join the cluster again",
    "quorum.only-here": "this node is the only voting node: changes are possible while it runs",
    "quorum.only": "{leader} is the only voting node: changes are possible while it runs",
    "quorum.from-afar": ("{leader} is the leader and has a quorum; this node reaches {here} of {voters} voting nodes"),
    "quorum.leads": "{leader} leads, and {here} of {voters} voting nodes are reachable: {spare} of them may fail",
    "quorum.leads-two": "{leader} leads, and both voting nodes are reachable: if one fails, no changes are possible. "
    "To tolerate a failure, add a third node or a witness (girginosvm cluster join --witness)",
    "quorum.leads-none": "{leader} leads, and {here} of {voters} voting nodes are reachable: if one more fails, no "
    "changes are possible",
    "vms.frozen": "frozen on this host since {since}: {names}. Their writes or their network wait for their standby "
    "node or a quorum",
    "vms.need-quorum": "these VMs of this host start only with a quorum: {names}. `node start-waiting-vms` does not "
    "apply to replicated or shared disks, or while the database of this node is behind",
    "vms.waiting": "waiting for a quorum on this host: {names}. They may have been recovered or moved to another node "
    "meanwhile, and start by themselves when the quorum is back",
    "vms.unknown": "cannot read the state of the VMs on this host ({why}); unknown: {names}",
    "vms.running": "VMs that run on this host and are not frozen: {running} of {count}. The state of VMs on other "
    "nodes is not known",
    "stored.outdated": "unknown, because the data of this node may be out of date: {names}",
    "agent.away": "{why}",
    "raft.away": "{why}",
    "raft.removed": "{why}",
    "raft.lacking": "{why}",
    "raft.unreached": "quorum, leader {leader}; {reached} of {voters} voting nodes are reachable; unreachable: {names}",
    "raft.late": "last contact with the leader was {seconds} s ago",
    "raft.closed": "{names}: the Raft port is reachable, but the API port is not",
    "lag.not-applied": "this node has {count} changes still to apply",
    "lag.lacks": "{name} is {count} changes behind the leader",
    "lag.ok": "all reachable nodes are up to date",
    "journal.trouble": "{why}",
    "journal.hung": "a write to the disk has been hanging for {seconds} s",
    "journal.slow": "slow disk: one of the last 64 writes took {ms} ms",
    "journal.large": "the Raft log has grown to {size}: it is not compacted",
    "journal.cut": "an incomplete write of {bytes} bytes was removed at the last start; no confirmed change was lost",
    "journal.ok": "size: {size}, files: {files}; the slowest of the last 64 writes took {ms} ms",
    "database.fault": "the database is damaged: {why}",
    "database.wal": "the write-ahead log has grown to {size}: something blocks its checkpoint",
    "database.unfinished": "{size}, no errors found; {why}",
    "database.ok": "{size}, no errors found",
    "comparison.none": "the database has not been compared with those of the other nodes yet; that happens hourly",
    "comparison.missed": "the database has never been compared with another one: this node or all others have missed "
    "the last comparison",
    "comparison.old": "the database was last compared with those of other nodes {minutes} min ago",
    "comparison.equal": "the database was equal on {count} of {total} nodes {minutes} min ago; none is known to differ",
    "comparison.others": "the database of these nodes differed at their last comparison: {names}",
    "comparison.odd": "this node's database differed from that of the majority {minutes} min ago; tables: {tables}",
    "comparison.undecided": "the databases of {names} differed {minutes} min ago, and no majority shows which is "
    "right; tables: {tables}",
    "history.broken": "{why}",
    "history.ok": "the last {count} events are intact",
    "disk.inodes": "only {count} inodes are free for {where}",
    "disk.room": "{free} of {all} free for {where}",
    "certificate.ca-unreadable": "the cluster's CA certificate cannot be read: {why}",
    "certificate.ca-ended": "the cluster's CA certificate expired {days} days ago",
    "certificate.ca-ends": "the cluster's CA certificate expires in {days} days and was not renewed",
    "certificate.ca-ok": "the cluster's CA certificate is {age} days old and expires in {days} days",
    "certificate.server-unreadable": "this node's certificate cannot be read: {why}",
    "certificate.server-ended": "this node's certificate expired {days} days ago",
    "certificate.server-ends": "this node's certificate expires in {days} days and was not renewed",
    "certificate.server-ok": "this node's certificate is {age} days old and expires in {days} days",
    "center.ended": "the certificate of the centers expired {days} days ago: browsers no longer trust them",
    "center.ends": "the certificate of the centers expires in {days} days",
    "center.known": "removed nodes know the private key of the centers' certificate: {names}",
    "center.names": "the certificate of the centers is not valid for {names}",
    "center.problem": "{why}",
    "center.ok": "the certificate of the centers expires in {days} days",
    "portal.problem": "the tenant portal got no new certificate: {why}",
    "portal.overdue": "the certificate of the tenant portal should have been renewed by now",
    "portal.ok": "the certificate of the tenant portal expires in {days} days",
    "key.old": "keys of removed nodes are still accepted ({names}): {waits} has not received the new keys yet",
    "center-backup.none": "the center has no backup",
    "center-backup.old": "the newest backup of the center is {days} days old",
    "center-backup.age": "the newest backup is {hours} h old",
    "channels.ok": "channels that alerts are sent to: {count}",
    "channels.none": "there is no channel, so alerts are not sent",
    "channels.failing": "channel {name} has not worked for {minutes} min",
    "recovery-key.unconfirmed": "no copy of the recovery key is confirmed; without one, no backup can be restored "
    "after the cluster is lost",
    "recovery-key.known": "removed nodes still have the recovery key: {names}",
    "recovery-key.ok": "a copy of the key is confirmed",
    "recovery-key.waiting": "a new recovery key is not confirmed yet; until it is, backups use the former key",
    "recovery-key.at-once": (
        "a copy of the key is confirmed, but after a rotation the new key would be used "
        "before its confirmation; to prevent that: girginosvm backup key set --confirm-first"
    ),
    "key.age": "last changed {days} days ago",
    "clock.ok": "the clocks of all other nodes ({count}) differ by less than {seconds} s",
    "clock.log": "the cluster's time is {minutes} min ahead of this node's clock. Either this clock is slow, or a "
    "leader once started with a wrong clock. New events get the cluster's time",
    "clock.ahead": "the clock of {name} is {seconds} s ahead of this node's clock",
    "clock.behind": "the clock of {name} is {seconds} s behind this node's clock",
    "libvirt.problem": "{why}",
    "libvirt.away": "libvirt does not respond",
    "libvirt.qemu": "QEMU is not installed, or does not start",
    "libvirt.tcg": "libvirt {libvirt}, QEMU {qemu}; VMs run slowly, without hardware acceleration: {why}",
    "libvirt.kvm-lost": "KVM has worked on this node, so no VM is started without it: {why}",
    "libvirt.ok": "libvirt {libvirt}, QEMU {qemu}, KVM",
    "shutdown.inactive": "girginosvm-guests.service is not active, so a reboot of this host would cut the power of "
    "its guests. If it was stopped, no VM starts here",
    "shutdown.libvirt-guests": "libvirt-guests may save or start VMs without the cluster's decision "
    "(ON_SHUTDOWN={shutdown}, ON_BOOT={boot})",
    "shutdown.ok": "guests are shut down with this host",
    "tables.small": "{name} is only {size}, so one guest can fill this table of the kernel and cut others off",
    "tables.full": "{used} of {size} entries are in use ({name}); new connections fail when the table is full",
    "tables.ok": "the kernel's tables of connections and neighbours have room",
    "selinux.label": "{path} has the SELinux type {type} instead of {expected}, so VMs that use it do not start",
    "selinux.ok": "all directories that VMs use have the right SELinux types",
    "apparmor.off": "AppArmor is off, so it does not keep one guest from the disks of another",
    "apparmor.unused": "libvirt does not use AppArmor, so guests are not confined",
    "apparmor.rules": "{path} is missing, so AppArmor denies backups and migrations",
    "apparmor.unconfined": "these guests run without an enforced AppArmor profile: {names}",
    "apparmor.denied": "AppArmor has denied an access in the last hour: {denial}",
    "apparmor.ok": "AppArmor confines all guests",
    "machines.twice": "{domain} ({id}) is running on this host, but belongs to {name}: the VM may be running twice, "
    "which damages its disks if they are shared",
    "machines.elsewhere": "{domain} ({id}) is defined on this host, but belongs to {name}: do not start it here",
    "machines.unknown": "{domain} ({id}) is running on this host, but the cluster does not know it: it is not managed, "
    "and other VMs may get its addresses",
    "machines.unknown-off": "{domain} ({id}) is defined on this host, but the cluster does not know it",
    "machines.more": "{count} more orphaned VMs",
    "machines.ok": "no orphaned VMs",
    "replication.problem": "{why}",
    "replication.next-boot": "after the next reboot, this node could not use its replicated disks: {why}",
    "replication.separated": "the copies of the disks of these VMs are not known to be equal: {names}; another node "
    "may lack their last writes",
    "encryption.ok": (
        "unencrypted traffic is dropped; working tunnels to other nodes: {count}. Red Hat "
        "calls WireGuard a technology preview, and it is not available in FIPS mode"
    ),
    "encryption.faulty": "the encryption of replicated disks, VPCs and forwarded ports is faulty: {why}",
    "encryption.unproven": "it is not proven that the encryption between nodes works: {why}",
    "replication-network.missing": (
        "the replication_address {address} is not an address of this host, so the setting is ignored"
    ),
    "replication-network.partial": "these nodes have no replication_address of the same IP version, so disks are "
    "replicated to them over the other network: {names}",
    "replication-network.ok": "disks are replicated from the address {address}",
    "replication.ok": "copies of disks on this node: {count}; all are up to date",
    "failover.nested": "this node is a VM on node {node}; if that host fails, the cluster loses two votes",
    "restore.rehearsal": "this cluster is a rehearsal of a recovery: it sends no alerts, renews no certificate, and "
    "writes nothing to the destinations of its original",
    "site.unready": "this second site is not ready to take over all VMs of destination {destination}",
    "restore.unconfirmed": "the restore of the center is not confirmed, so schedules and backup policies are paused; "
    "missing VMs: {count}",
    "failover.off": "VMs have standby nodes, but automatic failover is off",
    "failover.unprotected": "these VMs would not be taken over if their host failed: {names}",
    "verification.damaged": "these VMs have damaged backups: {names}",
    "verification.failed": "the last check of the backups of these VMs could not be completed: {names}",
    "restore-test.failed": "the last restore test of these VMs has failed: {names}",
    "restore-test.waits": "the restore test of these VMs cannot begin: {names}",
    "racks.shared": "VMs that would lose both of their copies with {name}: {count} ({names})",
    "racks.ok": "no VM has two copies that depend on the same rack, switch or power strip",
    "probes.off": (
        "fast failover is off, so the VMs of a failed host start only after the time in the setting stale_after"
    ),
    "probes.silent": (
        "these nodes do not answer probes, which can delay a failover by up to the time in "
        "the setting stale_after: {names}"
    ),
    "probes.gap": "node {name} did not answer for {gap_ms} ms in the last 24 hours, so a host counts as failed only "
    "after {ms} ms",
    "probes.lacp": "a host counts as failed after {ms} ms, but these bonds can take 3 s to change their link: {names}",
    "probes.virtual": (
        "a host counts as failed after {ms} ms, but this host is itself a VM, and may be paused for longer"
    ),
    "probes.ok": "a host counts as failed after {ms} ms without an answer",
    "files.ok": "the installed files are those of the release",
    "files.differ": "installed files are changed or missing: {count}, such as {names}",
    "files.repaired": "installed files were changed or missing, and were repaired: {count}, such as {names}",
    "files.other": "the check of the installed files reports: {why}",
    "files.old": "the installed files have not been checked for {minutes} minutes",
    "failover.ok": "VMs that are protected against the failure of their host: {count}",
    "disks.problem": "{why}",
    "disks.ok": "{count} of {all} disks are known to be healthy",
    "pool.problem": "pool {name}: {why}",
    "database.large-user-data": "the user-data of these VMs expands to more than 96 KiB; it stays in use: {names}",
    "pool.full": "pool {name} is full: {free} of {all} free",
    "pool.reserve": "pool {name}: {free} of {all} free, less than the reserve of {percent} %",
    "pool.shared": "other nodes use the directory {path}, too: {names}. Nodes cannot share it; the copies of a "
    "replicated disk would be one file",
    "pool.no-rule": (
        "the udev rule of girginosvm is missing, so this host treats RAID arrays and volume "
        "groups inside the disks of VMs as its own"
    ),
    "pool.held": "this host has built devices on the disks of VMs, such as {disk}: {names}",
    "pool.waiting": "VMs that wait for pool {name}: {count} ({names})",
    "pool.fencing": "VMs in pool {name} that wait until their former node is fenced: {count} ({names})",
    "pool.no-writes": "pool {name} is full, and takes no writes",
    "pool.ceph": "pool {name}: Ceph reports: {why}",
    "pool.lun": "pool {name}: {what}",
    "pool.clients": "unknown clients that have a disk of pool {name} open: {count}",
    "pool.orphans": "disks in pool {name} that belong to no VM: {count}",
    "pool.fence-failed": "pool {name} has failed its fencing test, so its VMs cannot fail over: {why}",
    "pool.fence-untried": "fencing in pool {name} has not been tested by two nodes, so its VMs cannot fail over",
    "pool.fence-slow": (
        "pool {name} has passed its last fencing test in {ms} ms; for faster failovers: ceph "
        "config set mon paxos_propose_interval 0.1"
    ),
    "pool.fence-ok": "pool {name} has passed its last fencing test",
    "pool.locked": "pool {name} is locked: {why}",
    "pool.key-missing": "pool {name} stays locked after the next boot: {why}",
    "pool.clear": "pool {name} is encrypted on other nodes, but not on this one",
    "pool.unsealed": "the key of pool {name} is a file on the system disk, although this host has a TPM",
    "pool.key-tpm": "pool {name} is encrypted; its key is sealed by the TPM",
    "pool.key-file": "pool {name} is encrypted; its key is a file on the system disk",
    "pool.ok": "pool {name}: {free} of {all} free",
    "network.ok": "all networks are set up on this node",
    "network.no-dns": "network {name} has only IPv6, and this node knows no name server with IPv6 for its guests",
    "network.no-card": "bridge {bridge} has no network card on this node, so the VMs of network {name} reach nothing "
    "outside it",
    "network.two-tags": "the VLAN of network {name} is inside of the host's own VLAN on {device}, so its frames have "
    "two tags",
    "network.lease": "the address {address} of this node is a DHCP lease, but it must never change",
    "network.problem": "network {name} is not set up on this node: {why}",
    "network.large-firewall": "the firewalls of these VMs are over the limit, and cannot grow: {names}; "
    "the largest has {size} addresses and ports",
    "images.lost-one": "the file of 1 image is missing on this node: {names}",
    "images.lost": "the files of {count} images are missing on this node: {names}",
    "images.unknown": "image files on this node that belong to no image of the cluster ({count}): {names}",
    "images.ok": "no image file is missing (images on this node: {count})",
    "images.none": "no images on this node",
    "ports.deaf": "closed: {ports}",
    "ports.ok": "open: {ports}",
    "ports.dropped": "the host's firewall ({table}) drops new connections to these ports: {ports}",
    "ports.no-forwarding": "the host's firewall ({table}) forwards no packets, so VMs in these networks reach nothing "
    "outside of this host: {names}",
    "ports.flushed": "nftables.service deletes all rules of this host when it is reloaded or restarted; VMs are then "
    "unfiltered until the node has written its rules again",
    "operations.late": "{count} running for more than {limit} minutes; the oldest is {kind} of {name}, running for "
    "{minutes} minutes: {why}",
    "operations.ok": "{count} running, and none is taking unusually long",
    "nodes.silent": "unreachable, or no report for more than three minutes: {names}",
    "nodes.silent-vms": "unreachable, or no report for more than three minutes: {names}; VMs there: {vms}. Their state "
    "is unknown. Only protected VMs are started on another node",
    "nodes.ok": "all nodes are reporting",
    "releases.differ": "the nodes run different releases ({runs}); {why}",
    "releases.ok": "all nodes run the same release; feature level {level}",
    "policies.vms": "VMs of backup policy {policy} without a recent backup: {count}",
    "policies.center": "backup policy {policy} has no recent backup of the center",
    "policies.away": "{state}; a backup policy uses it",
    "policies.ok": "no backup of a policy is overdue",
    "policies.own-disk": (
        "the backups of policy {policy} would be lost with their host: destination "
        "{destination} is on a local disk of that host"
    ),
    "tokens.endless": "API tokens without an expiry date, older than six months: {names}",
    "tokens.weak": "the administrator token in the settings is not safe: {why}",
    "tokens.ok": "no old API tokens without an expiry date",
    "work.fails": "{why}",
    "work.ok": "no errors in the background tasks of this node",
    "settings.refused": "the service would not start again with the present settings: {why}",
    "settings.changed": "changed since the service started: {names}",
    "settings.ok": "unchanged since the service started",
}

_DEBIAN: Final = NAMES["debian"]
# Mostly commands, so that little has to be translated. A released text keeps its wording, since the result of
# `alert acknowledge` stores it. A code that ends with a platform replaces the one without it there.
ADVICE: Final = {
    "center-backup": "make a backup now, which shows the reason if it fails: girginosvm cluster backup run",
    "agent": "systemctl status girginosvm girginosvm-raft; journalctl -u girginosvm -u girginosvm-raft",
    "raft": "journalctl -u girginosvm-raft -n 50",
    "raft.removed": "girginosvm explain member-gone; to keep its VMs managed: girginosvm cluster join --center URL "
    "--token TOKEN --confirm",
    "key.old": "start {node} again, or remove it as well: girginosvm cluster remove {node} --lost",
    "recovery-key": "girginosvm backup key show; keep the key outside the cluster, then: girginosvm backup key confirm",
    "recovery-key.known": "change the credentials of the destinations, and use a new key: girginosvm backup key rotate",
    "raft.parted": "girginosvm status",
    "raft.lacking": "wait, then run the check again; girginosvm explain database-behind",
    "vms.frozen": "bring their standby nodes or a majority of the voting nodes back; girginosvm explain vm-frozen",
    "vms.need-quorum": "bring a majority of the voting nodes back",
    "vms.waiting": "bring a majority of the voting nodes back; only if these VMs run nowhere else, on this host: "
    "girginosvm node start-waiting-vms",
    "vms.unknown": "virsh list --all; journalctl -u girginosvm -n 50",
    "raft.stands": "girginosvm status --quorum",
    "raft.unreached": "on these nodes: systemctl status girginosvm-raft",
    "raft.late": "run the check again; if the problem remains, ping the leader's address",
    "raft.closed": "on these nodes: systemctl status girginosvm; also check the firewall between the nodes",
    "lag": "run the check again: the number should fall",
    "journal.trouble": "dmesg | tail; df -h /var/lib/girginosvm",
    "journal.slow": "find out what else writes to this disk: iostat -x 1",
    "journal.large": "journalctl -u girginosvm-raft | grep journal.not-compacted",
    "database.damaged": "girginosvm explain database-damaged",
    "database.wal": "systemctl restart girginosvm",
    "comparison.late": (
        "wait for the next comparison; if the problem remains: journalctl -u girginosvm-raft -g comparison"
    ),
    "comparison.others": "on these nodes: girginosvm doctor",
    "comparison.replace": "girginosvm cluster replace-database",
    "comparison.decide": (
        "decide which node has the correct database; then run on each other node: girginosvm "
        "cluster replace-database --from-node NODE"
    ),
    "history": "girginosvm event verify",
    "disk": "df -h {place}; df -i {place}",
    "certificate.file": "ls -l {path}",
    "certificate.ca": "girginosvm status",
    "certificate.server": "journalctl -u girginosvm | grep certificate",
    "center": "girginosvm cluster certificate set --cert fullchain.pem --key privkey.pem",
    "center.renewed": "girginosvm cluster certificate show",
    "portal": "girginosvm portal status",
    "clock": "timedatectl on both nodes; on the wrong one: systemctl restart chronyd",
    "clock.log": "timedatectl",
    "libvirt": "systemctl enable --now virtqemud.socket virtlogd.socket; on Debian: systemctl enable --now libvirtd",
    "libvirt.qemu": "dnf install qemu-kvm",
    "clock.debian": f"timedatectl on both nodes; on the wrong one: systemctl restart {_DEBIAN.time_service}, "
    "or systemd-timesyncd",
    "libvirt.debian": f"systemctl enable --now {_DEBIAN.libvirt_sockets}",
    "libvirt.qemu.debian": _DEBIAN.install(_DEBIAN.qemu),
    "shutdown.other.debian": f"set ON_SHUTDOWN=shutdown and ON_BOOT=ignore in {_DEBIAN.libvirt_guests_settings}",
    "pool.no-rule.debian": "apt reinstall girginosvm; without the package, copy packaging/rpm/12-girginosvm.rules to "
    "/etc/udev/rules.d",
    "libvirt.tcg": "ls -l /dev/kvm; grep -c -E 'vmx|svm' /proc/cpuinfo",
    "libvirt.kvm-lost": "girginosvm explain kvm-lost",
    "shutdown.start": "systemctl start girginosvm-guests",
    "shutdown.other": "set ON_SHUTDOWN=shutdown and ON_BOOT=ignore in /etc/sysconfig/libvirt-guests; on "
    "Debian in /etc/default/libvirt-guests",
    "tables.raise": "sysctl -w {name}={wanted}",
    "selinux.fixed": "restorecon -R {path}",
    "selinux.pool": "semanage fcontext -a -t {expected} '{path}(/.*)?'; restorecon -R {path}",
    "apparmor.boot": (
        "remove apparmor=0 and security= from the kernel's options in /etc/default/grub, run update-grub, and reboot"
    ),
    "apparmor.libvirt": (
        "remove security_driver from /etc/libvirt/qemu.conf, and run: systemctl restart apparmor libvirtd"
    ),
    "apparmor.reinstall": (
        "dpkg-reconfigure girginosvm; on a node that was installed from source, copy the contents of "
        "packaging/apparmor into /etc/apparmor.d"
    ),
    "apparmor.restart": (
        "remove security_default_confined from /etc/libvirt/qemu.conf if it is set, and stop and start these VMs"
    ),
    "apparmor.log": "journalctl -b --grep 'apparmor=.DENIED'",
    "machines.twice": "girginosvm vm show {id}; if the copy on this host is the wrong one: virsh destroy {domain}; "
    "virsh undefine --nvram {domain}",
    "machines.elsewhere": "girginosvm vm show {id}; if the copy on this host is not needed: virsh undefine --nvram "
    "{domain}",
    "machines.unknown": "girginosvm vm adopt {id}; or, if it is not needed: virsh destroy {domain}; virsh undefine "
    "--nvram {domain}",
    "machines.unknown-off": "girginosvm vm adopt {id}; or, if it is not needed: virsh undefine --nvram {domain}",
    "machines.more": "virsh list --all",
    "encryption": "girginosvm status --encryption; girginosvm explain encryption-failed",
    "replication-network": "check the setting replication_address, and the addresses of the host: ip address",
    "replication": "girginosvm ha status --replicas; girginosvm explain drbd-unavailable",
    "failover": "girginosvm ha status",
    "restore": "girginosvm cluster restored",
    "site": "girginosvm backup site status {destination}",
    "failover.off": "girginosvm ha arm",
    "verification.damaged": "girginosvm vm backup list --filter state=damaged; girginosvm explain backup-damaged",
    "verification.failed": "girginosvm event list has the cause; then: girginosvm vm backup verify BACKUP",
    "restore-test.failed": "girginosvm event list --filter kind=vm.restore-test-failed",
    "restore-test.waits": "girginosvm event list --filter kind=vm.restore-test-postponed",
    "racks": "choose a standby node in another rack, or add a second cable; girginosvm dcim impact shows what fails",
    "probes.off": "if no host is ever cut off for a second: girginosvm ha arm --dead-after 800ms",
    "probes.silent": "open TCP port 49215 between all nodes, also on witnesses",
    "probes.gap": "repair the network, and then: girginosvm ha arm",
    "probes.longer": "girginosvm ha arm --dead-after 5s",
    "files.sync": "run as root on this node: /usr/local/bin/worker-artifact-healthcheck.sh --sync",
    "files.explain": "girginosvm explain files-differ",
    "files.timer": "systemctl start girginosvm-file-check.timer",
    "failover.nested": "move this node to a host outside the cluster",
    "database.large-user-data": "girginosvm vm show --user-data {name}; let the guest download large files",
    "disks": "{what}; to check again: girginosvm status --storage",
    "pool": "girginosvm storage pool list; girginosvm storage disk list",
    "pool.unlock": "girginosvm storage pool unlock {name} --node {node}",
    "pool.unsealed": "if systemd-analyze has-tpm2 finds all parts: girginosvm storage pool unlock {name} --node {node}",
    "pool.clear": "keep VMs that need encryption on the other nodes: girginosvm storage pool show {name}",
    "pool.show": "girginosvm storage pool show {name}",
    "pool.check": "girginosvm storage pool check {name}",
    "pool.fencing": "girginosvm status --incident; girginosvm storage pool check {name}",
    "pool.lun": "{remedy}; then run girginosvm doctor again",
    "pool.ceph": "on a host of Ceph: ceph health detail",
    "pool.shared": (
        "give each node its own directory, mounted at {path}; or move the disks to a pool "
        "made with: girginosvm storage pool create NAME --nfs SERVER:/EXPORT"
    ),
    "pool.no-rule": "install the package again; on Debian, copy packaging/rpm/12-girginosvm.rules to /etc/udev/rules.d",
    "pool.held": "lsblk /dev/{name} shows what uses it; unmount that, then stop it with mdadm --stop or dmsetup remove",
    "network.no-dns": (
        "add an IPv6 name server to /etc/resolv.conf of this node, or create the network again with --dns"
    ),
    "network.two-tags": "let the switch carry the VLAN, and run girginosvm cluster safeguard set vlan-trunk "
    "--enabled; to keep "
    "two tags, name {device} in the setting uplink",
    "network.lease": "make it a static address of the host, or reserve it in the DHCP server",
    "network.no-card": (
        "add a network card to the bridge, or use another bridge; girginosvm node interface "
        "list shows cards and bridges"
    ),
    "network": "girginosvm net show {name}",
    "network.large-firewall": "girginosvm fw show {name}; combine addresses into networks, or remove rules",
    "images.unknown": "girginosvm vm list --foreign shows VMs that may need them; delete the files if none does",
    "images": "girginosvm image list; to download it again: girginosvm image delete NAME; girginosvm image pull NAME",
    "ports": "ss -ltnp 'sport = :{port}'",
    "ports.open": "accept them in that firewall, without a condition such as `ct state new`; with ufw: {command}",
    "ports.forward": "accept packets from and to the bridges of these networks; with ufw: ufw default allow routed",
    "ports.flushed": "in /etc/nftables.conf, replace `flush ruleset` with `destroy table inet filter`, or with such a "
    "line for each of your tables; afterwards only reload that service",
    "operations": "girginosvm operation show {id}",
    "nodes": "girginosvm status --incident; girginosvm node list; on these nodes: systemctl status girginosvm",
    "releases": "girginosvm status; upgrade the older nodes",
    "tokens": "if it is not used any more: girginosvm token delete NAME",
    "channels.none": "girginosvm alert channel create --help",
    "channels.failing": "girginosvm alert channel test {name}",
    "policies.vms": "girginosvm vm backup status --filter policies={policy}",
    "policies.center": "girginosvm operation list --filter kind=backup.run",
    "policies.away": "girginosvm {command}",
    "policies.own-disk": "girginosvm backup policy set {policy} --copy-to DESTINATION; "
    "girginosvm backup policy run {policy}",
    "tokens.weak": "create a new token for the programs that use it: girginosvm token create NAME --role admin; then: "
    "girginosvm token delete cluster-token",
    "work": "girginosvm status --health; girginosvm event list",
    "settings.refused": "girginosvm doctor --settings",
    "settings.changed": "systemctl restart girginosvm-raft girginosvm",
}


class CheckMessage(msgspec.Struct, frozen=True):
    """A message of ``MESSAGES`` with its values."""

    code: str
    values: dict[str, str | int] = {}  # numbers are not formatted

    @property
    def text(self) -> str:
        """The English text."""
        return _format_text(MESSAGES[self.code], self.values)


def check_result(
    check: str, state: State, code: str, advice: str = "", /, **values: str | int | list[Message]
) -> Check:
    """The result of a check, with its message and advice. ``values``: for both texts."""
    next_step = _format_text(ADVICE[advice], values) if advice else ""
    return Check(check, state, _format_text(MESSAGES[code], values), next_step, code, advice, values)


def for_platform(check: Check, platform: Platform) -> Check:
    """Return a result with the advice for this platform."""
    code = f"{check.advice}.{platform}"
    if code not in ADVICE:
        return check
    return msgspec.structs.replace(check, next=_format_text(ADVICE[code], check.values), advice=code)


def _format_text(text: str, values: Mapping[str, str | int | list[Message]]) -> str:
    """Insert the values; numbers get thousands separators."""
    return text.format(
        **{key: f"{value:,}" if isinstance(value, int) else format_value(value) for key, value in values.items()}
    )
