#!/bin/bash
# Process 1 of a host with systemd: mounts a private copy of the directory SYSTEM, and becomes systemd.
#
#   systemd_init.sh STATE NAME CGROUP SYSTEM      in new mount, pid, network, uts and ipc namespaces
set -eu
state=$1 name=$2 cgroup=$3 system=$4
# A control group of its own, in which the new cgroup namespace has its root.
echo $$ >"$cgroup/cgroup.procs"
if [ "${5:-}" != inside ]; then exec unshare --cgroup "$0" "$@" inside; fi
read -r || : # the input ends when the network devices are there

mount --make-rprivate /
# The files need not outlast this machine, so nothing is flushed (volatile). That takes a new work directory each time.
rm -rf "$state/work"
mkdir -p "$state"/{upper,work,root}
mount -t overlay -o "lowerdir=$system,upperdir=$state/upper,workdir=$state/work,volatile" overlay "$state/root"
cd "$state/root"

mount -t proc proc proc
# Read-only, so that udev does not run: it would act on the devices of this machine.
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/{pts,shm,net}
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts
mount -t tmpfs tmpfs dev/shm
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
for node in "null 1 3" "zero 1 5" "full 1 7" "random 1 8" "urandom 1 9" "tty 5 0" "net/tun 10 200"; do
    set -- $node
    mknod -m 666 "dev/$1" c "$2" "$3"
done

"$state/every-boot" "$state/root"
if [ ! -e "$state/installed" ]; then
    # Nothing of this machine's own services, settings and data.
    rm -rf etc/systemd/system/*.wants var/lib/girginosvm etc/girginosvm var/log/journal
    mkdir var/log/journal
    systemd-id128 new >etc/machine-id
    printf '%s\n' "$name" >etc/hostname
    printf '127.0.0.1 localhost %s\n' "$name" >etc/hosts
    : >etc/resolv.conf
    for unit in console-getty systemd-sysctl systemd-modules-load systemd-remount-fs systemd-logind getty.target \
        sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount sys-fs-fuse-connections.mount \
        dev-hugepages.mount dev-mqueue.mount selinux-autorelabel-mark systemd-binfmt; do
        [[ $unit == *.* ]] || unit=$unit.service
        ln -sf /dev/null "etc/systemd/system/$unit"
    done
    ln -sf /lib/systemd/system/multi-user.target etc/systemd/system/default.target
    "$state/first-boot" "$state/root"
    touch "$state/installed"
fi
"$state/last-step" "$state/root"

mkdir -p mnt
pivot_root . mnt
umount -l /mnt
exec env -i container=lab PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    /lib/systemd/systemd --log-target=console --show-status=no </dev/null
