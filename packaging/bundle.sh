#!/bin/bash
# Makes the file that installs girginosvm on a host: install.sh with the RPM, update.sh and a signed list behind it.
#
#   bundle.sh [RPM [OUTPUT]]     from the newest RPM in dist to dist
#   KEY=FILE   SSH key that signs; a public key if the private one is in an agent. Default: a key for trials.
#   DEPS=DIR   RPMs that girginosvm requires, for hosts without internet; see docs/start/install.md
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "bundle: $*" >&2; exit 1; }
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)
# shellcheck disable=SC2012
rpm=${1:-$(ls -t dist/girginosvm-"$version"-*.rpm 2>/dev/null | head -n 1)}
output=$(realpath -m "${2:-dist}")
[ -f "$rpm" ] || fail "there is no package ${rpm:-in dist}; make rpm builds it"
[[ ${rpm##*/} =~ ^girginosvm-([0-9]+(\.[0-9]+){0,3}(~[a-z]+[0-9]*)?)-[^-]+\.rpm$ ]] ||
    fail "$rpm is not named girginosvm-VERSION-RELEASE.rpm, with a version such as 0.4.0 or 0.4.0~rc1"
version=${BASH_REMATCH[1]}
export LC_ALL=C.UTF-8 TZ=UTC
umask 022

key=${KEY:-}
if [ -z "$key" ]; then
    key=${XDG_CONFIG_HOME:-$HOME/.config}/girginosvm/trial-key
    if [ ! -e "$key" ]; then
        mkdir -p "$(dirname "$key")"
        ssh-keygen -q -t ed25519 -N '' -C 'girginosvm, for trials' -f "$key"
    fi
    echo "bundle: signed with the key for trials, $key; KEY=FILE chooses another one" >&2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/packages"
cp packaging/install.sh packaging/update.sh "$work"
cp "$rpm" "$work/packages"
if [ -n "${DEPS:-}" ]; then
    command -v createrepo_c >/dev/null || fail "createrepo_c is missing; make tools installs it"
    find "$DEPS" -name '*.rpm' ! -name 'girginosvm-*' -exec cp -t "$work/packages" {} +
    createrepo_c --quiet --revision=1 --set-timestamp-to-revision "$work/packages"
    # Whether nothing is missing shows in an empty system. (dnf wants to be root, also for this.)
    as_root=()
    [ "$(id -u)" = 0 ] || as_root=(unshare --map-root-user)
    "${as_root[@]}" dnf -y --quiet --installroot="$work/root" --releasever=10 --setopt=cachedir="$work/cache" \
        --disablerepo='*' --repofrompath="deps,file://$work/packages" --setopt=deps.gpgcheck=0 \
        --setopt=localpkg_gpgcheck=0 --downloadonly install "$rpm" >"$work/log" 2>&1 ||
        fail "packages are missing in $DEPS; download them with dnf download --resolve --alldeps: $(cat "$work/log")"
fi

key=$(realpath "$key")
cut -d' ' -f1,2 "${key%.pub}.pub" >"$work/signer.pub"
cd "$work"
mapfile -t files < <(find install.sh update.sh packages -type f | LC_ALL=C sort)
sha256sum "${files[@]}" >SHA256SUMS
ssh-keygen -q -Y sign -n girginosvm-bundle -f "$key" SHA256SUMS
files=(SHA256SUMS SHA256SUMS.sig signer.pub "${files[@]}")
file=$output/girginosvm-$version-install.sh
mkdir -p "$output"
{
    cat install.sh
    stat --printf '#file %s %n\n' "${files[@]}"
    echo '#archive'
    cat "${files[@]}"
} >"$file.new"
mv "$file.new" "$file"
echo "bundle: SHA-256 $(sha256sum "$file" | cut -d' ' -f1), signed by $(ssh-keygen -lf signer.pub | cut -d' ' -f2)" >&2
echo "$file"
