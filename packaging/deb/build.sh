#!/bin/bash
# Packages the compiled program as a deb for Debian 13. The same input gives the same bytes.
#
#   build.sh [TREE [OUTPUT]]     from dist/girginosvm.dist to dist
#   PY=PYTHON  interpreter with the packages of the program     RELEASE=N  of the package     COMPRESSION=N  of xz
#   PACKAGE_VERSION=V  of a program that is not of this checkout
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "deb: $*" >&2; exit 1; }
tree=$(realpath -m "${1:-dist/girginosvm.dist}")
output=$(realpath -m "${2:-dist}")
command -v dpkg-deb >/dev/null || fail "dpkg-deb is missing; build the package on Debian"
command -v objdump >/dev/null || fail "objdump is missing; make tools installs it"
[ -x "$tree/girginosvm.bin" ] || fail "$tree has no girginosvm.bin; make exe compiles it"
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)} LC_ALL=C.UTF-8 TZ=UTC
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

version=${PACKAGE_VERSION:-$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)}-${RELEASE:-1}
root=$work/root
shared=$root/usr/share/girginosvm
doc=$root/usr/share/doc/girginosvm
# The first line of each file that postinst copies to /etc. All releases know their files by it, so it never changes.
# It has the path, because an administrator may begin a file of their own with a copy of ours.
mark() { echo "# The package girginosvm replaces $1. Put your own changes into another file."; }

without_comments() { grep -v '^#' "packaging/deb/$1"; }

check_libraries() {
    local needed unknown
    needed=$(find "$tree" -type f \( -name '*.so*' -o -name '*.bin' \) -exec objdump -p {} + 2>/dev/null |
        awk '$1 == "NEEDED" { print $2 }' | sort -u) || : # objdump fails for a program that is a script
    unknown=$(grep -vxF -f <(without_comments libraries | cut -d' ' -f1; find "$tree" -name '*.so*' -printf '%f\n') \
        <<<"$needed" | paste -sd' ') || :
    [ -z "$unknown" ] || fail "the program needs $unknown; add the package of Debian 13 to packaging/deb/libraries"
}

# SOURCE, and the TARGET below /etc.
add_for_etc() { { mark "/etc/$2"; cat "$1"; } | install -D -m 0644 /dev/stdin "$shared/etc/$2"; }

move_to_debians_places() {
    mv "$root/usr/local/bin" "$shared/bin"
    install -m 0644 "$root/etc/girginosvm/girginosvm.toml" "$shared"
    add_for_etc "$root/etc/drbd.d/girginosvm.res" drbd.d/girginosvm.res
    rm "$root"/etc/{girginosvm/girginosvm.toml,drbd.d/girginosvm.res}
    mkdir -p "$doc"
    mv "$root/usr/share/licenses/girginosvm" "$doc/licenses"
    mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
    # This fails if a new shared file has no place yet.
    rmdir "$root"/{etc/{girginosvm,drbd.d,},usr/local,usr/share/licenses}
    gzip -9n "$root"/usr/share/man/man8/*
    sed -i 's/ qemu\b/ libvirt-qemu/g' "$root/usr/lib/tmpfiles.d/girginosvm.conf"
}

add_debians_files() {
    local file
    for file in packaging/deb/units/*.conf; do
        install -D -m 0644 "$file" "$root/usr/lib/systemd/system/$(basename "$file" .conf).service.d/debian.conf"
    done
    add_for_etc packaging/deb/apt.conf apt/apt.conf.d/50girginosvm
    add_for_etc packaging/deb/needrestart.conf needrestart/conf.d/girginosvm.conf
    while read -r file; do
        add_for_etc "packaging/apparmor/$file" "apparmor.d/$file"
    done < <(find packaging/apparmor -type f -printf '%P\n')
    install -m 0644 packaging/deb/copyright "$doc"
    install -D -m 0644 packaging/deb/lintian-overrides "$root/usr/share/lintian/overrides/girginosvm"
    printf 'girginosvm (%s) trixie; urgency=medium\n\n  * %s\n\n -- %s  %s\n' "$version" \
        "CHANGELOG.md in the source lists the changes." "$(sed -n 's/^Maintainer: //p' packaging/deb/control)" \
        "$(date -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.Debian.gz"
}

write_control_files() {
    local size libraries firewalld settings script
    # Not du, whose result depends on the file system.
    size=$(find "$root" -printf '%y %s\n' | awk '{ sum += $1 == "f" ? int(($2 + 1023) / 1024) : 1 } END { print sum }')
    libraries=$(without_comments libraries | cut -d' ' -f2- | sort -u | paste -sd, | sed 's/,/, /g')
    firewalld=$(cat packaging/rpm/{girginosvm.firewalld.xml,firewalld/*/*} | sha256sum | cut -d' ' -f1)
    settings=$(sha256sum <"$shared/girginosvm.toml" | cut -d' ' -f1)
    mkdir "$root/DEBIAN"
    without_comments control | sed "s/@VERSION@/$version/; s/@SIZE@/$size/; s/@LIBRARIES@/$libraries/" |
        sed -z 's/,\n /, /g' >"$root/DEBIAN/control"
    for script in packaging/deb/scripts/*; do
        sed "s/@MARK@/$(mark \$file)/; s/@FIREWALLD_CHECKSUM@/$firewalld/; s/@SETTINGS_CHECKSUM@/$settings/" "$script" |
            install -m 0755 /dev/stdin "$root/DEBIAN/${script##*/}"
    done
    (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
}

check_libraries
packaging/rpm/shared_files.sh "$tree" "$root"
move_to_debians_places
add_debians_files
write_control_files
find "$root" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zxz -z"${COMPRESSION:-6}" --build "$root" "$work/girginosvm.deb" >/dev/null
mkdir -p "$output"
mv "$work/girginosvm.deb" "$output/girginosvm_${version}_amd64.deb"
echo "$output/girginosvm_${version}_amd64.deb"
