"""Shell scripts that cloud-init runs in a guest at every boot, before its modules (``#cloud-boothook``).

They do what depends on the state of the guest's disk, which the node does not know. cloud-init stores each one as
``/var/lib/cloud/instances/INSTANCE/boothooks/NAME``. A module that runs once for each instance leaves a marker in
``INSTANCE/sem``. The instances of a VM are named after its ID (docs/adr/0027-boot-hooks.md).
"""

from __future__ import annotations

import shlex
from typing import Final

from girginosvm.core.host.host_types import GuestRoute, SeedSpec

_HEADER: Final = """\
#cloud-boothook
#!/bin/sh
vm={vm}
instance=${{0%/boothooks/*}}
instances=${{instance%/*}}
"""
# Two modules run again. runcmd only writes a script, which scripts_user runs, or has run. set_hostname restores a name
# from the user-data, which cloud-init has replaced by that of the VM before it has read the user-data.
_KEEP_MARKERS: Final = """\
for marker in "$instances/$vm"*/sem/*; do
    case ${marker##*/} in config_runcmd | config_set_hostname | '*') continue ;; esac
    [ -e "$instance/sem/${marker##*/}" ] || cp "$marker" "$instance/sem/"
done
"""
# At the first boot of a disk on which another VM has run. Both services read the ID only when they start.
# Without netplan, systemd-networkd names itself to DHCP servers by it. Its start removes routes that others have added,
# so the script waits for it.
_RENEW_MACHINE_ID: Final = """\
exists() { [ -e "$1" ]; }
is_copy() {
    exists "$instances/$vm"*/sem/config_* && return 1
    for other in "$instances"/????????-????-????-????-????????????*; do
        case ${other##*/} in "$vm"* | '?'*) ;; *) return 0 ;; esac
    done
    return 1
}
if is_copy; then
    root=${instances%/var/lib/*}
    for file in "$root/etc/machine-id" "$root/var/lib/dbus/machine-id"; do
        [ -s "$file" ] && [ ! -L "$file" ] && echo "$vm" | tr -d - >"$file"
    done
    systemctl try-restart --no-block systemd-journald.service
    if grep -qs '^DHCP=ipv4' "$root"/etc/systemd/network/*cloud-init*; then
        timeout 60 systemctl try-restart systemd-networkd.service
        /lib/systemd/systemd-networkd-wait-online --timeout=60
    fi
fi
"""
# Debian and others leave vCPUs and memory offline that are added while they run, and the memory also after a reboot.
_USE_ADDED_HARDWARE: Final = """\
root=${instances%/var/lib/*}
if [ -d "$root/run/udev" ] && mkdir -p "$root/run/udev/rules.d"; then
    echo 'SUBSYSTEM=="cpu", ACTION=="add", ATTR{online}=="0", ATTR{online}="1"' \\
        >"$root/run/udev/rules.d/80-girginosvm-cpus.rules"
fi
memory=$root/sys/devices/system/memory
for file in $(grep -lsx offline "$memory/auto_online_blocks" "$memory"/memory*/state); do
    echo online >"$file"
done
"""
# A route is added only if it was missing at the first boot of the instance, right after cloud-init had written the
# network settings. So the script does not undo what the guest's administrator has changed since.
_ADD_ROUTE: Final = """\
was_missing() {
    [ -e "$instance/sem/config_set_hostname" ] || touch "$instance/lacks-route$1"
    [ -e "$instance/lacks-route$1" ]
}
add_route() {
    family=-$1 mac=$2 source=$3 gateway=$4 table=$5 priority=$6
    device=$(ip -o link | grep "link/ether $mac" | sed -n '1s/^[0-9]*: \\([^:@]*\\).*/\\1/p')
    [ -n "$device" ] || return
    address=$(ip "$family" -o address show dev "$device" scope global ${source:+to "$source"} |
        sed -n '1s/.* inet6* \\([^ ]*\\).*/\\1/p')
    [ -n "$gateway" ] || gateway=$(ip "$family" route show dev "$device" | sed -n 's/^default via \\([^ ]*\\).*/\\1/p')
    [ -n "$address" ] && [ -n "$gateway" ] || return
    if [ "$table" = 0 ]; then
        ip "$family" route show default | head -1 | grep -qw "dev $device" && return
        was_missing "$family" || return
        [ "$family" = -4 ] && metric=0 || metric=1 # the lowest
        ip "$family" route replace default via "$gateway" dev "$device" onlink metric "$metric"
        return
    fi
    ip "$family" rule | grep -qw "lookup $table" && return
    was_missing "$family-$table" || return
    ip "$family" route replace default via "$gateway" dev "$device" onlink table "$table" || return
    shift 6
    for from in "${source:-${address%/*}}" "$@"; do
        ip "$family" rule add from "$from" to "$address" table main priority "$priority"
        ip "$family" rule add from "$from" table "$table" priority $((priority + 1))
    done
}
"""


def network_reset_hook(vm: str) -> str:
    """Return the script that marks as done what cloud-init has done on this disk for earlier instances of the VM.

    A new instance then gets its network settings and nothing else. On a disk that has never booted, it gets all."""
    return _HEADER.format(vm=shlex.quote(vm)) + _KEEP_MARKERS + "exit 0\n"


def vendor_hook(spec: SeedSpec) -> str:
    """Return the script that gives a clone its own machine ID, uses added hardware, and adds missing routes."""
    script = _HEADER.format(vm=shlex.quote(spec.machine)) + _RENEW_MACHINE_ID + _USE_ADDED_HARDWARE
    if spec.routes:
        # The main routes come last: they can replace the route from which the gateway of another one is read.
        script += _ADD_ROUTE + "".join(map(_call, sorted(spec.routes, key=lambda route: not route.table)))
    return script + "exit 0\n"


def _call(route: GuestRoute) -> str:
    words = (route.family, route.mac, route.source, route.gateway, route.table, route.priority, *route.secondary)
    return shlex.join(("add_route", *map(str, words))) + "\n"
