#!/bin/bash
# Puts the files that the RPM and the deb both have below ROOT. This is the only list of them.
#
#   shared_files.sh TREE ROOT     with the compiled program in TREE; both paths are absolute
#   PY=PYTHON  interpreter with the packages of the program
#
# The paths are those of AlmaLinux. packaging/deb/build.sh moves the few files that Debian has elsewhere.
set -euo pipefail
cd "$(dirname "$0")/../.."
tree=$1 root=$2
PY=${PY:-.venv/bin/python}
umask 022
made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT

# The packages that were compiled in are those of the compiler's environment (build/compile.sh).
# shellcheck disable=SC2012
packages=$(ls -dt "${XDG_CACHE_HOME:-$HOME/.cache}"/girginosvm/exe-env*/lib/python3*/site-packages 2>/dev/null | head -1) || true
[ -n "$packages" ] || packages=$("$PY" -c 'import sysconfig; print(sysconfig.get_path("purelib"))')
"$PY" packaging/rpm/make_files.py "$made" "$tree" "$packages"

program=$root/usr/libexec/girginosvm
install -d "$program" "$root/usr/bin"
cp -r "$tree/." "$program"
find "$program" -type d -exec chmod 0755 {} +
find "$program" -type f -exec chmod 0644 {} +
find "$program" -type f '(' -name '*.so' -o -name girginosvm.bin ')' -exec chmod 0755 {} +
ln -s ../libexec/girginosvm/girginosvm.bin "$root/usr/bin/girginosvm"
ln -s ../libexec/girginosvm/girginosvm.bin "$root/usr/bin/girginosvm-center"

find integrations \( -name '.*' -o -name __pycache__ -o -name '*.tfstate*' \) -prune -o -type f \
    -exec install -D -m 0644 {} "$root/usr/share/girginosvm/{}" \;

cd packaging/rpm
install -D -m 0644 -t "$root/usr/lib/systemd/system" ./*.{service,socket,path,timer,slice}
install -D -m 0644 girginosvm.tmpfiles "$root/usr/lib/tmpfiles.d/girginosvm.conf"
install -D -m 0755 -t "$root/usr/local/bin" error-correlate.sh worker-artifact-healthcheck.sh
install -D -m 0644 girginosvm.firewalld.xml "$root/usr/lib/firewalld/services/girginosvm.xml"
install -D -m 0644 -t "$root/usr/lib/firewalld/zones" firewalld/zones/*
install -D -m 0644 -t "$root/usr/lib/firewalld/policies" firewalld/policies/*
install -D -m 0600 girginosvm.toml "$root/etc/girginosvm/girginosvm.toml"
install -D -m 0644 girginosvm.modprobe "$root/usr/lib/modprobe.d/girginosvm.conf"
install -D -m 0644 -t "$root/usr/lib/udev/rules.d" 12-girginosvm.rules
install -D -m 0644 girginosvm.res "$root/etc/drbd.d/girginosvm.res"

cd "$made"
install -D -m 0644 -t "$root/usr/share/man/man8" man/*
install -D -m 0644 completion/bash "$root/usr/share/bash-completion/completions/girginosvm"
install -D -m 0644 completion/zsh "$root/usr/share/zsh/site-functions/_girginosvm"
install -D -m 0644 completion/fish "$root/usr/share/fish/vendor_completions.d/girginosvm.fish"
ln -s girginosvm "$root/usr/share/bash-completion/completions/girginosvm-center"
ln -s girginosvm.fish "$root/usr/share/fish/vendor_completions.d/girginosvm-center.fish"
install -D -m 0644 -t "$root/usr/share/licenses/girginosvm" licenses/*
