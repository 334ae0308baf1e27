#!/bin/bash
# Compiles girginosvm into dist/girginosvm.dist, a directory that runs without Python, and tests it.
# Compiled code is kept outside the checkout for all clones; see docs/development/contributing.md.
#
#   compile.sh [cache]     with "cache", it ends when the compiled code is kept there
#   JOBS=N  compilers at a time     OUT=DIR  instead of dist
set -euo pipefail
cd "$(dirname "$0")/.."
out=$(realpath -m "${OUT:-dist}")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/girginosvm
keep=5 # builds
max_glibc=2.39 # of AlmaLinux 10

say() { echo "exe: $*" >&2; }
# Names and contents of the files, but not where the checkout is.
digest() { sha256sum "$@" | sha256sum | cut -c1-16; }

for tool in gcc objdump strip patchelf ccache flock; do
    command -v "$tool" >/dev/null || { say "$tool is missing; make tools installs it"; exit 1; }
done

# Everything that the compiled code depends on. Panel, help pages and documentation are copied, and cost no compilation.
mapfile -t sources < <(find girginosvm -name '*.py' | LC_ALL=C sort)
# libvirt-python is compiled in a directory with a random name, which debugging information would contain.
no_debugging=-g0
packages=$(digest requirements/build.txt .python-version build/release_python.sh - <<<"$no_debugging")
inputs() { digest "${sources[@]}" build/nuitka.spec build/nuitka_plugin.py - <<<"$packages $(gcc --version)"; }
key=$(inputs)
built=$cache/exe-build-$key

# The packages of a node and the compiler, without the tools of the tests.
environment=$cache/exe-env python=$cache/exe-python
create_environment() {
    [ "$(cat "$environment/digest" 2>/dev/null)" != "$packages" ] || return 0
    say "build environment from requirements/build.txt"
    rm -rf "$environment"
    build/release_python.sh "$python"
    "$python/bin/python3" -m venv "$environment"
    CFLAGS=$no_debugging "$environment/bin/python" -m pip -q --disable-pip-version-check install --no-cache-dir \
        --use-pep517 --require-hashes -r requirements/build.txt
    echo "$packages" >"$environment/digest"
}

compile() {
    # Always the same directories, because the compiler's caches depend on their names.
    local work=$cache/exe-work began=$SECONDS options
    say "compiling, which takes some minutes (log: $work/log)"
    rm -rf "$work"
    mkdir "$work"
    cp --parents "${sources[@]}" build/nuitka_plugin.py "$work"
    mapfile -t options < <(grep -Ev '^[[:space:]]*(#|$)' build/nuitka.spec)
    [ "$(inputs)" = "$key" ] || { say "a source has changed since the start; run it again"; return 1; }
    export CCACHE_DIR=$cache/ccache NUITKA_CACHE_DIR=$cache/nuitka CCACHE_MAXSIZE=1G PYTHONHASHSEED=0
    (cd "$work" && "$environment/bin/python" -m nuitka "${options[@]}" --jobs="${JOBS:-$(nproc)}" --output-dir=. >log 2>&1) || {
        tail -40 "$work/log" >&2
        return 1
    }
    echo $((SECONDS - began)) >"$work/girginosvm.dist/build-seconds"
    mv "$work/girginosvm.dist" "$built"
    rm -rf "$work"
    ls -dt "$cache"/exe-build-* | tail -n +$((keep + 1)) | xargs -r rm -rf
}

if [ ! -d "$built" ]; then
    mkdir -p "$cache"
    exec 9>"$cache/exe.lock"
    flock 9
    if [ ! -d "$built" ]; then # another process may have compiled it meanwhile
        create_environment
        compile
    fi
    exec 9>&-
fi
touch "$built"
[ "${1:-}" != cache ] || exit 0

[ -d assets/web/vendor ] || { say "the libraries of the panel are missing; make tools installs them"; exit 1; }
tree=$out/girginosvm.dist
rm -rf "$tree"
mkdir -p "$out"
cp -r "$built" "$tree"
mv "$tree/build-seconds" "$out"
mkdir "$tree/girginosvm"
cp -r assets docs "$tree/girginosvm"
chmod -R u=rwX,go=rX "$tree"

# The hosts have these two in versions that Python cannot use. Under names of their own they hide nothing.
for library in "$tree"/lib{expat,mpdec}.so.*; do
    name=${library##*/}
    private=${name%%.*}-$(digest - <"$library").${name#*.}
    mv "$library" "$tree/$private"
    patchelf --set-soname "$private" "$tree/$private"
    for module in "$tree"/{pyexpat,_decimal}.so; do patchelf --replace-needed "$name" "$private" "$module"; done
done
# Libraries inside Python packages have names of their own, with a hash. All others belong to the host.
bundled=$(find "$tree" -name 'lib*.so.*' ! -name 'libpython3*' ! -regex '.*-[0-9a-f]+\.so[.0-9]*' -printf ' %f')
[ -z "$bundled" ] || { say "these would hide libraries of the host; exclude them in build/nuitka.spec:$bundled"; exit 1; }
# Some wheels come with symbols for debugging, which are a fifth of the program's size.
find "$tree" \( -name '*.so' -o -name 'libpython3*' \) -exec sh -c '! objdump -t "$0" | grep -q "^0" || strip --strip-unneeded "$0"' {} \;
# Debian has both names, AlmaLinux only the second.
find "$tree" -name '_bz2*.so' -exec patchelf --replace-needed libbz2.so.1.0 libbz2.so.1 {} +
newest=$(find "$tree" -type f \( -name '*.so*' -o -name '*.bin' \) -exec objdump -T {} + 2>/dev/null |
    grep -oE 'GLIBC_[0-9.]+' | sort -uV | tail -1)
[ "$(printf '%s\n' "$newest" "GLIBC_$max_glibc" | sort -V | tail -1)" = "GLIBC_$max_glibc" ] ||
    { say "it needs $newest; AlmaLinux 10 has $max_glibc"; exit 1; }
mapfile -t modules < <(printf '%s\n' "${sources[@]}" | sed 's|/__init__.py$||; s|\.py$||; s|/|.|g')
# Away from the sources and without an environment: what is imported now is what was compiled.
# It needs OpenSSL 3.4, which Debian 12 lacks.
mkdir -p "$python/openssl"
ln -sf ../lib/lib{ssl,crypto}.so.3 "$python/openssl"
(cd / && env -i PATH=/usr/bin:/bin LD_LIBRARY_PATH="$python/openssl" "$tree/girginosvm.bin" selftest "${modules[@]}")
say "$tree ($(du -sh "$tree" | cut -f1), needs $newest)"
