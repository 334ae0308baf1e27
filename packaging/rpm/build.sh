#!/bin/bash
# Packages the compiled program as an RPM for AlmaLinux 10. The same input gives the same bytes.
#
#   build.sh [TREE [OUTPUT]]     from dist/girginosvm.dist to dist
#   PY=PYTHON  interpreter with the packages of the program     RELEASE=N  of the package     COMPRESSION=N  of zstd
#   PACKAGE_VERSION=V  of a program that is not of this checkout
set -euo pipefail
cd "$(dirname "$0")/../.."
tree=$(realpath "${1:-dist/girginosvm.dist}")
output=$(realpath -m "${2:-dist}")
command -v rpmbuild >/dev/null || { echo "rpm: rpmbuild is missing; make tools installs it" >&2; exit 1; }
[ -x "$tree/girginosvm.bin" ] || { echo "rpm: $tree has no girginosvm.bin; make exe compiles it" >&2; exit 1; }
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)} LC_ALL=C.UTF-8 TZ=UTC
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

packaging/rpm/shared_files.sh "$tree" "$work/shared"

version=${PACKAGE_VERSION:-$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)}
name=girginosvm-$version-${RELEASE:-1}.el10.x86_64.rpm
bundled=$(find "$tree" -name '*.so*' -printf '%f\n' | LC_ALL=C sort -u | sed 's/[.+]/[&]/g' | paste -sd'|')
rpmbuild -bb --quiet --nodeps --target x86_64-linux \
    --define "_topdir $work" --define "_rpmdir $work" --define "_rpmfilename girginosvm.rpm" \
    --define "gvm_version $version" --define "gvm_release ${RELEASE:-1}" --define "gvm_shared $work/shared" --define "gvm_files $PWD/packaging/rpm" \
    --define "gvm_list $work/files" --define "gvm_bundled ${bundled:-none}" --define "gvm_compression ${COMPRESSION:-19}" \
    packaging/rpm/girginosvm.spec
mkdir -p "$output"
mv "$work/girginosvm.rpm" "$output/$name"
echo "$output/$name"
