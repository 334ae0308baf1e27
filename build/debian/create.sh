#!/bin/bash
# Creates a new Debian 13 with its defaults, in two stages, and prints the directory that has them:
#
#   bare/      what Debian's installer sets up for "SSH server" and "standard system utilities"
#   system/    the same after apt has installed what the deb needs, which would take an emulated host far too long
#   packages/  all packages that the deb needs in an empty system, for `make bundle DEPS=`
#
# It is kept outside the checkout, for all clones, until this file or the deb's dependencies change.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${XDG_CACHE_HOME:-$HOME/.cache}/girginosvm
mirror=http://deb.debian.org/debian
defaults=('?priority(standard)?archive(^stable$)' linux-image-amd64 grub-pc busybox zstd openssh-server)
# What the deb depends on and recommends, and no more: a further package could hide one that it fails to name.
libraries=$(grep -v '^#' packaging/deb/libraries | cut -d' ' -f2- | sort -u | paste -sd,)
needed=$(grep -v '^#' packaging/deb/control | sed -z "s/,\n /, /g; s/@LIBRARIES@/$libraries/" |
    sed -nE 's/^(Depends|Recommends): //p' | paste -sd,)
for_tests=(nfs-kernel-server)

# Its mounts and processes end with the command.
isolated() { unshare --mount --pid --fork --kill-child --propagation private "$@"; }
inside() {
    # shellcheck disable=SC2016
    isolated sh -ec 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; exec chroot "$0" "$@"' "$root" \
        env PATH=/usr/sbin:/usr/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive DPKG_FORCE=unsafe-io "$@"
}

# While packages are installed, the system has the name servers and proxies of this machine, and starts no service.
begin_installation() {
    cp /etc/hosts /etc/resolv.conf "$root/etc"
    apt-config dump | grep -E '^Acquire::(Check-|https?::Proxy)' >"$root/etc/apt/apt.conf.d/50machine" || :
    printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
    chmod 755 "$root/usr/sbin/policy-rc.d"
}
end_installation() {
    rm -f "$root"/{etc/apt/apt.conf.d/50machine,usr/sbin/policy-rc.d,var/lib/dbus/machine-id,var/cache/apt/archives/*.deb}
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    echo debian >"$root/etc/hostname"
    truncate -s 0 "$root/etc/resolv.conf" "$root/etc/machine-id"
}

create_bare() {
    root=$1/bare
    isolated env DPKG_FORCE=unsafe-io debootstrap trixie "$root" $mirror
    printf 'deb %s main\n' "$mirror trixie" "$mirror-security trixie-security" "$mirror trixie-updates" \
        >"$root/etc/apt/sources.list"
    echo 'LABEL=system / ext4 errors=remount-ro 0 1' >"$root/etc/fstab"
    begin_installation
    inside apt-get update
    inside apt-get -y upgrade
    inside apt-get -y install "${defaults[@]}"
    end_installation
}

create_system() {
    root=$1/system
    ln -s "$bare/bare" "$1/bare"
    cp -a "$bare/bare" "$root"
    begin_installation
    inside apt-get update
    inside apt-get -y --no-install-recommends --download-only -o Dir::State::status=/dev/null satisfy "$needed"
    mkdir "$1/packages"
    cp "$root"/var/cache/apt/archives/*.deb "$1/packages"
    inside apt-get -y --no-install-recommends satisfy "$needed" "${for_tests[@]}"
    inside systemctl disable nfs-server.service nfs-blkmap.service
    end_installation
    inside apt-cache gencaches
}

# stage FUNCTION DIRECTORY: fills the directory, unless it is complete.
stage() {
    [ ! -e "$2/complete" ] || return 0
    [ "$(id -u)" = 0 ] || { echo "debian: creating the system needs root" >&2; exit 1; }
    mkdir -p "$cache"
    exec 9>"$cache/new-debian.lock" 8>&2
    flock 9
    [ ! -e "$2/complete" ] || return 0 # another process has created it meanwhile
    echo "debian: creating ${2##*/}, which takes some minutes (log: $cache/new-debian.log)" >&2
    rm -rf --one-file-system "$2"
    mkdir -m 755 "$2"
    trap 'tail -n 20 "$cache/new-debian.log" >&8' EXIT
    "$1" "$2" >"$cache/new-debian.log" 2>&1
    trap - EXIT
    touch "$2/complete"
    # Another checkout may still use the one before.
    # shellcheck disable=SC2012
    ls -dt "${2%-*}"-*/ | tail -n +3 | xargs -r rm -rf --one-file-system
}

digest() { sha256sum | cut -c1-16; }
bare=$cache/new-debian-bare-$({ declare -f create_bare {begin,end}_installation; echo "${defaults[*]}"; } | digest)
system=$cache/new-debian-system-$({ declare -f create_system; echo "$bare $needed ${for_tests[*]}"; } | digest)
stage create_bare "$bare"
stage create_system "$system"
echo "$system"
