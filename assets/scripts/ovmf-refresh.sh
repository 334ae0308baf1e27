#!/bin/bash
# Gives stopped VMs new UEFI variables from the installed firmware, and keeps the old ones
#
# A VM keeps its variables when edk2-ovmf is updated, and with them the old keys of Secure Boot. New ones have no boot
# entries and no keys of the guest. Without names, this takes all stopped VMs with UEFI on this node, except those with
# a TPM: a disk that is encrypted with it may ask for its recovery key afterwards.
#
# The service changes the files, so that no VM starts meanwhile and standby nodes learn of it.
# Exit code: 0 done, or nothing to do; 1 a VM was not changed that should have been.
set -euo pipefail
mapfile -t program <<<"${PROGRAM:-girginosvm}"
girginosvm() { "${program[@]}" "$@" </dev/null; }

dry_run='' status=0 changed=0
[ "${1:-}" != --dry-run ] || { dry_run=yes; shift; }
[ "${1:-}" != -- ] || shift
named=$#

node=$(girginosvm membership status --format json | sed -n 's/^  "node": "\(.*\)",$/\1/p')
if [ "$named" = 0 ]; then
    ids=$(girginosvm vm list --filter "node=$node,firmware=uefi" --fields id --format csv | tr -d '\r' | tail -n +2)
    [ -n "$ids" ] || { echo "No VM on $node has UEFI."; exit 0; }
    # shellcheck disable=SC2086
    set -- $ids
fi

# Prints a field of the VM in $details.
field() { sed -n "s/^  \"$1\": \"\{0,1\}\([^\",]*\).*/\1/p" <<<"$details"; }

for vm; do
    details=$(girginosvm vm show --format json -- "$vm") || { status=1; continue; }
    name=$(field name) obstacle=''
    if [ "$(field node)" != "$node" ]; then
        obstacle="it is on the node $(field node); run the script there"
    elif [ "$(field firmware)" != uefi ]; then
        obstacle="it has no UEFI"
    elif [ "$(field state)" != stopped ]; then
        obstacle="it is $(field state), not stopped"
    elif [ "$(field tpm)" = true ] && [ "$named" = 0 ]; then
        obstacle="it has a TPM; if you have the recovery keys of its disks, name it: --vm $name"
    fi

    if [ -n "$obstacle" ]; then
        echo "$name: skipped: $obstacle"
        [ "$named" = 0 ] || status=1
    elif [ -n "$dry_run" ]; then
        echo "$name: would get new UEFI variables"
    elif error=$(girginosvm vm uefi-reset "$(field id)" --with-tpm --why 'run-script ovmf-refresh' 2>&1 >/dev/null); then
        echo "$name: has new UEFI variables"
        changed=1
    else
        echo "$name: not changed: ${error##*girginosvm: }"
        status=1
    fi
done
[ $changed = 0 ] || echo "If a VM no longer boots, stop it and run: girginosvm vm uefi-reset VM --undo"
exit $status
