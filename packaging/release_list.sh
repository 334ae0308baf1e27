#!/bin/bash
# Makes a directory of bundles a mirror for `girginosvm update`: writes releases.json there, and signs it.
#
#   release_list.sh DIRECTORY
#   KEY=FILE   SSH key that has signed the bundles, as for bundle.sh
#   DAYS=N     how long nodes accept the list; default: 30. Write it again before that.
set -euo pipefail
export LC_ALL=C.UTF-8
umask 022
fail() { echo "releases: $*" >&2; exit 1; }
mirror=${1:-} days=${DAYS:-30}
key=${KEY:-${XDG_CONFIG_HOME:-$HOME/.config}/girginosvm/trial-key}
[ -d "$mirror" ] || fail "${mirror:-MIRROR} is not a directory; run: make releases MIRROR=DIRECTORY KEY=FILE"
[ -f "$key" ] || fail "there is no key $key; KEY=FILE names the one that has signed the bundles"
[[ $days =~ ^[1-9][0-9]{0,3}$ ]] || fail "DAYS=$days is not a number from 1 to 9999"
signer=$(cut -d' ' -f1,2 "${key%.pub}.pub")

entries=()
for file in "$mirror"/girginosvm-*-install.sh; do
    [ -f "$file" ] || fail "$mirror has no file girginosvm-VERSION-install.sh; make bundle writes one"
    name=${file##*/}
    version=$(sed -n 's|^#file [0-9]* packages/girginosvm[-_]\([0-9][^-]*\)-.*|\1|p; /^#archive$/q' "$file" | sort -u)
    [ "$name" = "girginosvm-$version-install.sh" ] || fail "$file contains ${version:-no release}, not what its name says"
    grep -qaxF "$signer" "$file" || fail "$file is not signed with $key, so nodes would refuse either it or the list"
    platforms=$(sed -n '/^#archive$/q; s|^#file [0-9]* packages/girginosvm-[0-9].*\.rpm$|"almalinux"|p
        s|^#file [0-9]* packages/girginosvm_[0-9].*\.deb$|"debian"|p' "$file" | paste -sd ,)
    entries+=("$(printf '    {"version": "%s", "file": "%s", "sha256": "%s", "size_bytes": %s, "platforms": [%s]}' \
        "$version" "$name" "$(sha256sum <"$file" | cut -d' ' -f1)" "$(stat -Lc %s "$file")" "$platforms")")
done

list=$mirror/releases.json expires=$(date -u -d "+$days days" +%FT%TZ)
trap 'rm -f "$list.new" "$list.new.sig"' EXIT
{
    printf '{\n  "created_at": "%s",\n  "expires_at": "%s",\n  "releases": [\n' "$(date -u +%FT%TZ)" "$expires"
    printf '%s\n' "${entries[@]}" | sed '$!s/$/,/'
    printf '  ]\n}\n'
} >"$list.new"
ssh-keygen -q -Y sign -n girginosvm-releases -f "$key" <"$list.new" >"$list.new.sig"
mv "$list.new.sig" "$list.sig"
mv "$list.new" "$list"
echo "releases: ${#entries[@]} listed, valid until $expires" >&2
echo "$list"
