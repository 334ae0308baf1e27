#!/bin/bash
# Loads the DRBD modules again after an update, unless a resource is in use
#
# After an update of the kernel or of DRBD, the loaded module may not fit the one on the disk, and replication fails
# with "Invalid argument". A resource is in use if it is primary, or connected to another host, whose VM it protects.
# Other resources are taken down, and the service brings them up again. No VM is stopped.
# Exit code: 0 done; 1 failed; 2 wrong arguments; 10 refused, and nothing was changed.
set -euo pipefail
fail() { echo "drbd-reload: $2" >&2; exit "$1"; }

dry_run=''
[ "${1:-}" != --dry-run ] || { dry_run=yes; shift; }
[ "${1:-}" != -- ] || shift
[ $# = 0 ] || fail 2 "it takes no VMs: the modules are those of the whole host"

# DRBD 9 has a second module, which loads the first one.
module=drbd_transport_tcp
modinfo $module >/dev/null 2>&1 || module=drbd
modinfo $module >/dev/null 2>&1 ||
    fail 10 "DRBD is not installed for the running kernel $(uname -r). See: girginosvm explain drbd-unavailable"

# Sets $loaded, with each module before the one that it needs, and $resources. Ends the script if one is in use.
examine() {
    local state='' used
    loaded=$(lsmod | awk '$1 ~ /^drbd(_transport_.*)?$/ { print $1 }' | sort -r | paste -sd ' ')
    # Without the module, drbdsetup would load it.
    [ -z "$loaded" ] || state=$(drbdsetup events2 --now all) || fail 10 "drbdsetup cannot tell whether DRBD is in use"
    resources=$(sed -n 's/^exists resource name:\([^ ]*\) .*/\1/p' <<<"$state")
    used=$(sed -nE 's/^exists (resource name:([^ ]+) role:Primary|connection name:([^ ]+) .*connection:Connected).*/\2\3/p' \
        <<<"$state" | sort -u | paste -sd ' ')
    [ -z "$used" ] || fail 10 "nothing was changed, because these resources are in use: $used. Move their VMs and \
copies to other nodes, or restart the host; see: girginosvm drbd status"
}

step() {
    echo "${dry_run:+would run: }$*"
    [ -n "$dry_run" ] || "$@" || fail 1 "this has failed: $*; see: journalctl -k -n 20. A restart of the host also loads the modules"
}

examine
# The service would bring resources up meanwhile. It starts again however this script ends.
[ -n "$dry_run" ] || trap 'systemctl start girginosvm' EXIT
step systemctl stop girginosvm
examine
for resource in $resources; do step drbdsetup down "$resource"; done
# shellcheck disable=SC2086
[ -z "$loaded" ] || step rmmod $loaded
step modprobe $module
trap - EXIT
step systemctl start girginosvm
