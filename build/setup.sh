#!/bin/sh
# Installs what the tests or a demo need: distribution packages, the virtual environment, npm modules.
# Run as root, from anywhere. The second run compares a stamp and ends at once.
#
#   setup.sh [demo | demo-failover | demo-ceph]   only what this demo needs; without a name, also what the tests need
#   VENV=DIR  another virtual environment than .venv (it is then not written to)
set -eu
cd "$(dirname "$0")/.."
venv=${VENV:-.venv}
purpose=${1:-tests}

say() { echo "setup: $*" >&2; }

# README.md names the packages of the demo. gcc and the headers compile libvirt's module for Python.
packages="libvirt-daemon-system libvirt-clients qemu-system-x86 qemu-utils ovmf nftables iproute2 iputils-ping
          gcc pkg-config libvirt-dev binutils cpio e2fsprogs"
programs="libvirtd virsh qemu-img nft cpio"
requirements=requirements/run.txt
npm_folders=build/web
has_kernel_hosts=
case "$purpose" in
demo) ;;
demo-failover) has_kernel_hosts=yes ;;
demo-ceph) packages="$packages debootstrap jq" programs="$programs debootstrap" ;;
tests)
    has_kernel_hosts=yes
    packages="$packages rpm genisoimage patchelf ccache debootstrap openssh-client openssh-server sudo
              chromium-headless-shell curl jq pebble dnf createrepo-c firewalld shellcheck lvm2 thin-provisioning-tools
              swtpm swtpm-tools bind9-utils libnbd0 busybox isc-dhcp-client slapd ldap-utils oathtool php-cli php-curl
              prometheus ansible-core pngquant rclone lintian"
    programs="$programs debootstrap rpmbuild sshd sudo pebble curl jq dnf createrepo_c firewalld shellcheck
              named-checkzone lvm thin_check swtpm_setup slapd ldapsearch busybox dhclient oathtool php prometheus
              promtool ansible-playbook pngquant rclone lintian $venv/bin/pytest"
    requirements=requirements/dev.txt
    npm_folders="$npm_folders tests/panel"
    ;;
*) say "$purpose is not known; give demo, demo-failover, demo-ceph, or nothing for the tests"; exit 2 ;;
esac
[ -z "$has_kernel_hosts" ] || packages="$packages drbd-utils kmod xz-utils" programs="$programs drbdadm"

# What a stamp stands for: change one of these and everything below runs again.
want=$(cat .python-version build/setup.sh build/web/copy_libraries.sh requirements/run.txt requirements/dev.txt /etc/os-release \
    build/web/package-lock.json tests/panel/package-lock.json |
    sha256sum | cut -d' ' -f1)
stamp=.cache/setup-$purpose.stamp
ready() {
    # The tests need all that the demos need.
    [ "$(cat "$stamp" 2>/dev/null)" = "$want" ] || [ "$(cat .cache/setup-tests.stamp 2>/dev/null)" = "$want" ] || return 1
    # One at a time: dash looks at the first name only.
    for name in $programs "$venv/bin/python"; do
        command -v "$name" >/dev/null || return 1
    done
    [ -d assets/web/vendor ] && { [ "$purpose" != tests ] || [ -d tests/panel/node_modules ]; }
}
if ready; then exit 0; fi
[ "$(id -u)" = 0 ] || { say "needs root to install packages; run the same command as root once"; exit 1; }
# Neither Debian nor AlmaLinux has these versions, so nothing is installed before both are found.
python=$("python$(cat .python-version)" -c 'import os, sys; print(os.path.realpath(sys._base_executable))') ||
    { say "needs python$(cat .python-version) in PATH; uv, pyenv and conda-forge have it"; exit 1; }
node -e 'process.exit(Number(parseInt(process.versions.node) < process.argv[1]))' "$(cat .node-version)" ||
    { say "needs Node.js $(cat .node-version) or later in PATH, with npm"; exit 1; }
mkdir -p .cache
rm -f .cache/setup-*.stamp # an interrupted run must not count as complete

packages_debian() {
    # virtiofsd is a part of QEMU only in Debian 12.
    [ -z "$has_kernel_hosts" ] || [ "${VERSION_ID:-13}" = 12 ] || packages="$packages virtiofsd"
    missing=
    for name in $packages; do
        dpkg-query -W -f='${Status}' "$name" 2>/dev/null | grep -q 'ok installed' || missing="$missing $name"
    done
    [ -n "$missing" ] || return 0
    apt-get -qq update
    say "installing$missing"
    [ -w /usr ] || { say "/usr is read-only: cannot install$missing"; exit 1; }
    trap undo_precautions EXIT
    trap 'exit 130' HUP INT TERM
    take_precautions
    # An installation that was interrupted is finished first: apt refuses to begin beside it.
    if [ -n "$(dpkg --audit)" ]; then DEBIAN_FRONTEND=noninteractive dpkg --configure -a >/dev/null; fi
    # A machine just started often updates itself: its lock is waited for (seconds).
    DEBIAN_FRONTEND=noninteractive apt-get -qq -y --no-install-recommends -o DPkg::Lock::Timeout=300 \
        install $missing >/dev/null
    undo_precautions
}

# The tests start their own libvirtd in namespaces: an installation must not start services on this machine.
# Nor does it index the manual pages, which can take minutes; man-db's daily job does that.
# What a killed run has left is taken over, and undone when this run ends.
policy=/usr/sbin/policy-rc.d
mark='# written by girginosvm build/setup.sh'
man_switch=/var/lib/man-db/auto-update
take_precautions() {
    [ ! -e $man_switch ] || mv $man_switch $man_switch.girginosvm
    if [ -e "$policy" ] && ! grep -qxF "$mark" "$policy"; then return 0; fi
    printf '#!/bin/sh\n%s\nexit 101\n' "$mark" >"$policy.new"
    chmod 755 "$policy.new"
    mv "$policy.new" "$policy"
}
undo_precautions() {
    [ ! -e $man_switch.girginosvm ] || mv $man_switch.girginosvm $man_switch
    if grep -qsxF "$mark" "$policy"; then rm "$policy"; fi
    # Its package would let Prometheus listen on all addresses from the next boot on.
    case "$missing" in *prometheus*) rm -f /etc/systemd/system/multi-user.target.wants/prometheus.service ;; esac
}

# Not run: written for AlmaLinux 10, and not tried yet. libvirt-devel is looked for in CRB, debootstrap and
# chromium in EPEL. libvirt-daemon is named for libvirtd itself, which the modular daemons do not need.
packages_almalinux() {
    say "AlmaLinux: this path has not been run yet"
    dnf -y -q install dnf-plugins-core epel-release
    dnf config-manager --set-enabled crb
    dnf -y -q install gcc pkgconf-pkg-config libvirt-devel libvirt-daemon libvirt-daemon-kvm \
        libvirt-client qemu-kvm qemu-img edk2-ovmf iproute nftables iputils util-linux e2fsprogs cpio binutils
    [ "$purpose" = demo ] || dnf -y -q install rpm-build kmod xorriso busybox patchelf ccache openssh-clients \
        openssh-server sudo debootstrap chromium curl jq
}

. /etc/os-release
case "$ID" in
debian) packages_debian ;;
almalinux) packages_almalinux ;;
*) say "$ID is not known here; written for Debian 12 and 13, and AlmaLinux 10"; exit 1 ;;
esac

# dev.txt has all of run.txt. So the tests add to the environment of a demo, which may be running.
if [ "$venv" = .venv ]; then
    lock="$python $(cat requirements/run.txt requirements/dev.txt | sha256sum | cut -d' ' -f1)"
    if [ "$(cat "$venv/.lock" 2>/dev/null)" != "$lock" ]; then
        rm -rf "$venv"
        "$python" -m venv "$venv"
        echo "$lock" >"$venv/.lock"
    fi
    say "virtual environment $venv from $requirements"
    "$venv/bin/pip" -q --disable-pip-version-check install --no-compile --use-pep517 --require-hashes -r $requirements
    # pip would use one core for this. Some packages contain files that are not valid Python.
    PYTHONDONTWRITEBYTECODE='' "$venv/bin/python" -m compileall -qq -j0 "$venv/lib" || :
fi

for folder in $npm_folders; do
    say "npm modules of $folder"
    (cd "$folder" && npm ci --silent --no-audit --no-fund --ignore-scripts)
done
build/web/copy_libraries.sh

echo "$want" >"$stamp"
