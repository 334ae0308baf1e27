#!/bin/bash
# Installs the Python of the executable, from conda-forge. Neither Debian nor AlmaLinux has its version.
#
#   release_python.sh DIR [PATH]     PATH is where a chroot sees DIR. Python then uses the libraries of that system,
#                                    as the executable uses those of its host.
set -euo pipefail
cd "$(dirname "$0")/.."
directory=$1
command -v micromamba >/dev/null || { echo "setup: the executable and the target system need micromamba, for their Python" >&2; exit 1; }
version=$(cat .python-version)
rm -rf "$directory"
micromamba create -q -y -p "$directory" --always-copy ${2:+--relocate-prefix "$2"} --override-channels -c conda-forge \
    "python=$version" "libpython=$version" python-gil >&2

# The executable contains these two libraries: the hosts have versions that are too old.
for name in libexpat libmpdec; do
    package=$(jq -r .extracted_package_dir "$directory/conda-meta/$name"-[0-9]*.json)
    mkdir -p "$directory/licenses"
    cat "$package"/info/licenses/* >"$directory/licenses/$name.txt"
done
[ -z "${2:-}" ] || sed -n 's/^--noinclude-dlls=//p' build/nuitka.spec | while read -r pattern; do
    find "$directory/lib" -maxdepth 1 -name "$pattern" -delete
done
