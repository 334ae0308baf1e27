#!/bin/bash
# Makes the file that installs girginosvm on a host: install.sh with the packages, update.sh and a signed list behind it.
#
#   bundle.sh [RPM] [DEB] [OUTPUT]     from the newest RPM and the newest deb in dist to dist
#   KEY=FILE   SSH key that signs; a public key if the private one is in an agent. Default: a key for trials.
#   DEPS=DIR   RPMs and debs that girginosvm requires, for hosts without internet; see docs/start/install.md
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "bundle: $*" >&2; exit 1; }
rpm='' deb='' output=dist
for argument in "$@"; do
    case $argument in
    *.rpm) rpm=$argument ;;
    *.deb) deb=$argument ;;
    *) [ ! -f "$argument" ] || fail "$argument is neither an RPM, a deb nor a directory"; output=${argument:-$output} ;;
    esac
done
output=$(realpath -m "$output")
if [ -z "$rpm$deb" ]; then
    version=$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)
    # shellcheck disable=SC2012
    newest() { ls -t "$@" 2>/dev/null | head -n 1 || :; }
    rpm=$(newest dist/girginosvm-"$version"-*.rpm) deb=$(newest dist/girginosvm_"$version"-*.deb)
    [ -n "$rpm$deb" ] || fail "there is no package in dist; make rpm and make deb build them"
fi
version='' number='([0-9]+(\.[0-9]+){0,3}(~[a-z]+[0-9]*)?)'
for package in ${rpm:+"$rpm"} ${deb:+"$deb"}; do
    [ -f "$package" ] || fail "there is no package $package; make ${package##*.} builds it"
    [[ ${package##*/} =~ ^girginosvm-$number-[^-]+\.rpm$ || ${package##*/} =~ ^girginosvm_$number-[^-_]+_amd64\.deb$ ]] ||
        fail "$package is not named girginosvm-VERSION-RELEASE.rpm or girginosvm_VERSION-RELEASE_amd64.deb," \
            "with a version such as 0.4.0 or 0.4.0~rc1"
    [ "${version:=${BASH_REMATCH[1]}}" = "${BASH_REMATCH[1]}" ] || fail "$rpm and $deb are of different versions"
done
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
cp ${rpm:+"$rpm"} ${deb:+"$deb"} "$work/packages"

add_required_rpms() {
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
}

add_required_debs() {
    local file name recommended=() folder=$work/packages/debian root=$work/apt
    mkdir -p "$folder" "$root"/{etc/apt/{apt.conf,preferences}.d,var/lib/{apt/lists/partial,dpkg},var/cache/apt}
    touch "$folder/Packages" "$root/var/lib/dpkg/status"
    while read -r file; do
        # apt writes the colon of an epoch as %3a, and the names in a bundle have neither.
        name=$(dpkg-deb --show --showformat '${Package}_${Version}_${Architecture}.deb' "$file" | tr : .) ||
            fail "$file is damaged; download it again"
        cp "$file" "$folder/$name"
        dpkg-deb --field "$file"
        printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -Lc %s "$file")" "$(sha256sum <"$file" | cut -d' ' -f1)"
    done < <(find "$DEPS" -name '*.deb' ! -name 'girginosvm_*' | sort) >"$folder/Packages"
    # Whether nothing is missing shows in an empty system. The installer adds the recommended packages that are there.
    for name in $(dpkg-deb --field "$deb" Recommends | tr , '\n' | awk '{ print $1 }'); do
        ! grep -qxF "Package: $name" "$folder/Packages" || recommended+=("$name")
    done
    echo "deb [trusted=yes] file:$folder ./" >"$root/etc/apt/sources.list"
    printf 'Dir "%s";\nAPT::Architecture "amd64";\nAPT::Sandbox::User "%s";\n' "$root" "$(id -un)" >"$root/apt.conf"
    export APT_CONFIG=$root/apt.conf
    { apt-get -qq update && apt-get -q --simulate --no-install-recommends install "$(realpath "$deb")" "${recommended[@]}"; } \
        >"$work/log" 2>&1 || fail "packages are missing in $DEPS; download them as docs/start/install.md shows: $(cat "$work/log")"
}

if [ -n "${DEPS:-}" ]; then
    [ -d "$DEPS" ] || fail "DEPS=$DEPS is not a directory"
    has_rpms=$(find "$DEPS" -name '*.rpm' -print -quit) has_debs=$(find "$DEPS" -name '*.deb' -print -quit)
    if [[ -n $rpm && -n $deb && -n $has_rpms && -z $has_debs ]]; then
        echo "bundle: $DEPS has no debs, so hosts with Debian need their repositories" >&2
        add_required_rpms
    elif [[ -n $rpm && -n $deb && -z $has_rpms && -n $has_debs ]]; then
        echo "bundle: $DEPS has no RPMs, so hosts with AlmaLinux need their repositories" >&2
        add_required_debs
    else
        [ -z "$rpm" ] || add_required_rpms
        [ -z "$deb" ] || add_required_debs
    fi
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
