#!/bin/bash
# Creates the target system: a Debian 13 in a directory, set up to behave like AlmaLinux 10. Prints that directory.
#
# It has libvirt 11, QEMU 10, systemd 257, firewalld, NetworkManager, and the Python of the executable with the packages of the tests.
# It is kept outside the checkout, for all clones, until this file, that Python or the lock file changes. run.sh runs commands in it.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/girginosvm
digest=$({ cat build/target/create.sh build/release_python.sh .python-version requirements/dev.txt; grep -e -dlls= build/nuitka.spec; } |
    sha256sum | cut -c1-16)
root=$cache/target-$digest
mirror=http://deb.debian.org/debian
packages=(
    libvirt-daemon-system libvirt-clients libvirt-daemon-driver-qemu libvirt-daemon-log
    qemu-system-x86 qemu-utils virtiofsd ovmf swtpm swtpm-tools
    systemd systemd-sysv systemd-container dbus udev firewalld network-manager
    iproute2 nftables iputils-ping util-linux kmod procps e2fsprogs lvm2 thin-provisioning-tools drbd-utils
    rpm dnf createrepo-c openssh-client openssh-server sudo ca-certificates curl libcurl4t64 jq git make
    cpio binutils genisoimage debootstrap patchelf xz-utils python3 gcc libc6-dev pkg-config libvirt-dev
    smartmontools mdadm xfsprogs virt-v2v
    # Backups: what the product uses (libguestfs boots a kernel), then servers and other programs for the tests.
    restic rclone libnbd0 fuse3 guestfish linux-image-cloud-amd64 tiny-initramfs
    vsftpd python3-moto python3-flask-cors borgbackup age zstd
    # Shared storage: the clients, then the servers. AlmaLinux has no program `rbd`, so ceph-common is only for the tests.
    librbd1 qemu-block-extra libvirt-daemon-driver-secret nfs-common virt-install
    ceph-mon ceph-osd ceph-mgr nfs-kernel-server
    # A LUN for all nodes, and encrypted pools. The array is the kernel's target, which needs no program.
    open-iscsi multipath-tools sg3-utils cryptsetup-bin systemd-cryptsetup tpm2-tools
)

# Its mounts and processes end with the command.
isolated() { unshare --mount --pid --fork --kill-child --propagation private "$@"; }
inside() {
    # shellcheck disable=SC2016
    isolated sh -ec 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; exec chroot "$0" "$@"' "$root" \
        env PATH=/usr/sbin:/usr/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"
}

# The same name servers, proxies, certificates and package indexes as on this machine.
copy_network_settings() {
    local file
    for file in /etc/hosts /etc/resolv.conf /etc/pip.conf /etc/ssl/certs/ca-certificates.crt "${PIP_CERT:-}"; do
        [ ! -f "$file" ] || install -D -m 644 "$file" "$root$file"
    done
    [ ! -f ~/.config/pip/pip.conf ] || install -D -m 600 ~/.config/pip/pip.conf "$root/root/.config/pip/pip.conf"
    apt-config dump | grep -E '^Acquire::(Check-|https?::Proxy)' >"$root/etc/apt/apt.conf.d/50machine" || :
}

install_packages() {
    isolated env DPKG_FORCE=unsafe-io debootstrap --variant=minbase trixie "$root" $mirror
    printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
    chmod 755 "$root/usr/sbin/policy-rc.d"
    printf '%s\n' force-unsafe-io path-exclude=/usr/share/{man,locale}/\* >"$root/etc/dpkg/dpkg.cfg.d/lab"
    copy_network_settings
    inside apt-get update
    inside apt-get -y --no-install-recommends install "${packages[@]}"
    inside apt-get clean
    inside systemctl disable vsftpd.service nfs-server.service nfs-blkmap.service rpcbind.service rpcbind.socket
    inside systemctl disable multipathd.service multipathd.socket iscsid.service iscsid.socket open-iscsi.service
    rm -f "$root"/etc/systemd/system/*.wants/ceph*
    copy_network_settings # ca-certificates has replaced the certificates
    cp requirements/dev.txt "$root/opt/requirements.txt"
    build/release_python.sh "$root/opt/python" /opt/python
    inside /opt/python/bin/python3 -m venv /opt/venv
    inside /opt/venv/bin/pip install --no-cache-dir --use-pep517 --require-hashes -r /opt/requirements.txt
}

# Where Debian is kinder than AlmaLinux.
imitate_almalinux() {
    # Red Hat links libvirt with the OpenSSL build of curl, which needs a recent libssl. Debian uses GnuTLS.
    inside patchelf --add-needed libcurl.so.4 "$(inside realpath /usr/lib/x86_64-linux-gnu/libvirt.so.0)"
    inside systemctl disable libvirt-guests.service
    rm -f "$root/etc/default/libvirt-guests"
    echo 'net.ipv4.conf.*.rp_filter = 1' >"$root/etc/sysctl.d/50-redhat.conf"
}

if [ ! -e "$root/complete" ]; then
    [ "$(id -u)" = 0 ] || { echo "setup: creating the target system needs root" >&2; exit 1; }
    mkdir -p "$cache"
    exec 9>"$cache/target.lock"
    flock 9
    if [ ! -e "$root/complete" ]; then # another process may have created it meanwhile
        echo "setup: creating the target system, which takes some minutes (log: $cache/target.log)" >&2
        rm -rf --one-file-system "$root"
        mkdir -m 755 "$root"
        trap '[ -e "$root/complete" ] || tail -n 20 "$cache/target.log" >&8' EXIT
        exec 8>&2
        { install_packages; imitate_almalinux; } >"$cache/target.log" 2>&1
        touch "$root/complete"
        # Another checkout may still use the one before.
        # shellcheck disable=SC2012
        ls -dt "$cache"/target-*/ | tail -n +3 | xargs -r rm -rf --one-file-system
    fi
fi
echo "$root"
