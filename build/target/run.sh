#!/bin/bash
# Runs a command in the target system (create.sh), in this directory. Its processes and mounts end with it.
#
#   run.sh python -m pytest tests/drivers/test_domains.py
#
# The checkout, the cache and the temporary directories have the same paths as outside. /machine is the root directory
# of this machine: the executable and the RPM are built there, as for a release.
set -euo pipefail
checkout=$(realpath "$(dirname "$0")/../..")
root=$("$checkout/build/target/create.sh")
export MACHINE_PATH=$PATH XDG_CACHE_HOME=${XDG_CACHE_HOME:-$HOME/.cache} MACHINE_PYTHON=${PY:-$checkout/.venv/bin/python}
[[ $MACHINE_PYTHON == /* ]] || MACHINE_PYTHON=$PWD/$MACHINE_PYTHON

# pivot_root, not chroot: tests enter mount namespaces, and that would leave a chroot.
# shellcheck disable=SC2016
exec unshare --mount --pid --fork --kill-child --propagation private bash -ec '
    root=$1 checkout=$2 directory=$PWD
    shift 2
    mount --bind "$root" "$root"
    cd "$root"
    mount -t proc proc proc
    mount -t tmpfs -o mode=755 tmpfs run
    mkdir -p run/lock machine
    for shared in /sys /dev /tmp /var/tmp; do mount --rbind $shared .$shared; done
    for shared in "$checkout" "$XDG_CACHE_HOME/girginosvm"; do
        mkdir -p ".$shared"
        mount --bind "$shared" ".$shared"
    done
    pivot_root . machine
    hash -r
    export PATH=/opt/venv/bin:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
    mount --bind /proc /machine/proc
    cd "$directory"
    # This shell stays process 1, and reaps orphaned processes.
    "$@"
    exit' bash "$root" "$checkout" "$@"
