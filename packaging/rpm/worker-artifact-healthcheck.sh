#!/bin/bash
# Compares the installed files of girginosvm with the bundle that the installer has kept, and repairs them.
#
# It does not use the program, which may be what is damaged. It never installs another release, and stops no VM.
# shellcheck disable=SC2317 # it does not see the calls of ${MANAGER}_compare and the like
set -uo pipefail
umask 022
export LC_ALL=C.UTF-8 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin

readonly USAGE="usage: ${0##*/} [--check | --sync] [--json]

  --check  compare the files with the kept bundle, and the release with the cluster's (default)
  --sync   also install the kept bundle again if files differ
  --json   print the result as JSON

Exit code: 0 equal or repaired, 1 differs, 2 not checked or not repaired."

readonly KEPT=/var/lib/girginosvm/installer
readonly UPDATE=/var/lib/girginosvm/update/request # exists while this host is being updated
readonly RESULT=/run/girginosvm/file-check.json    # for girginosvm doctor
readonly SHARED=/usr/share/girginosvm              # the deb makes its copies and links from this
# The functions of the package manager begin with its name.
if grep -qsxE 'ID="?debian"?' /etc/os-release; then readonly MANAGER=dpkg; else readonly MANAGER=rpm; fi

action='' json='' release='' cluster_release='' bundle_release='' package='' reference=''
changed=() missing=()
stage=files # what is being compared: files, bundle or cluster

# --- the result ------------------------------------------------------------------------------------------------------

quote() {
    local text=${1//\\/\\\\}
    text=${text//\"/\\\"}
    printf '"%s"' "${text//[[:cntrl:]]/ }"
}

quote_list() {
    local separator='' item
    for item; do printf '%s' "$separator"; quote "$item"; separator=', '; done
}

as_json() {
    cat <<END
{
  "state": "$1",
  "stage": "$stage",
  "message": $(quote "$2"),
  "checked_at": "$(date -u +%Y-%m-%dT%H:%M:%SZ)",
  "release": $(quote "${release%-*}"),
  "cluster_release": $(quote "$cluster_release"),
  "compared_with": $(quote "$reference"),
  "changed": [$(quote_list "${changed[@]}")],
  "missing": [$(quote_list "${missing[@]}")]
}
END
}

# Prints the result, and ends. STATE MESSAGE
finish() {
    local file
    if [ -n "$json" ]; then
        as_json "$1" "$2"
    else
        for file in "${changed[@]}"; do echo "changed: $file"; done
        for file in "${missing[@]}"; do echo "missing: $file"; done
        echo "$1: $2"
    fi
    if [ "$1" != skipped ] && [ -d ${RESULT%/*} ]; then as_json "$1" "$2" >$RESULT.new && mv $RESULT.new $RESULT; fi
    case $1 in
    equal | repaired) exit 0 ;;
    differs) exit 1 ;;
    *) exit 2 ;;
    esac
}

# --- package managers ------------------------------------------------------------------------------------------------
#
# The comparisons add to $changed and $missing. The content, type, owner and mode of files count, and times do not.
# Settings are the administrator's, and some hosts install no documentation.

rpm_release() { rpm -q --qf '%{VERSION}-%{RELEASE}\n' girginosvm; }

rpm_release_of() { rpm -qp --nosignature --qf '%{VERSION}-%{RELEASE}' "$1"; }

rpm_compare() {
    local output line status=0 has_lines='' subject=(girginosvm)
    [ -z "$package" ] || subject=(--package "$package")
    output=$(rpm --verify --nodeps --noscripts --nomtime --nosignature "${subject[@]}" 2>&1) || status=$?
    while IFS= read -r line; do
        [[ $line =~ ^(missing|[SM5DLUGTP.?]{9})\ +([a-z]\ )?(/.*)$ ]] || continue
        has_lines=yes
        case ${BASH_REMATCH[1]}/${BASH_REMATCH[2]} in
        */'c ' | missing/'d ') ;;
        missing/*) missing+=("${BASH_REMATCH[3]}") ;;
        *) changed+=("${BASH_REMATCH[3]}") ;;
        esac
    done <<<"$output"
    [[ $status = 0 || -n $has_lines ]] || finish unchecked "rpm cannot compare the files: ${output:-exit code $status}"
}

# rpm replaces each file at once, and keeps changed settings. It refuses if a newer release was installed meanwhile.
rpm_reinstall() { rpm --upgrade --replacepkgs --nodeps --noscripts --notriggers --nosignature "$package"; }

dpkg_field() { dpkg-query --show --showformat="\${$1}" girginosvm; }

dpkg_release() {
    local state
    state=$(dpkg_field db:Status-Status) || return
    case $state in not-installed | config-files) echo "it is not installed" ;; *) dpkg_field Version ;; esac
}

dpkg_release_of() { dpkg-deb --field "$1" Version; }

dpkg_note() {
    if [[ -e $1 || -L $1 ]]; then
        [[ " ${changed[*]} " == *" $1 "* ]] || changed+=("$1")
    elif [[ $1 != /usr/share/doc/* && $1 != /usr/share/man/* ]]; then
        missing+=("$1")
    fi
}

# The database of dpkg knows only the contents of regular files, so tar compares the files with the kept package.
dpkg_compare() {
    local output line file status=0 has_lines=''
    local pattern='^(tar: )?\.(/[^:]*[^:/])/?: (.*)$'
    if [ -n "$package" ]; then
        output=$({ dpkg-deb --fsys-tarfile "$package" | tar --compare --directory=/ --quoting-style=literal; } 2>&1)
        status=$?
        [[ $output != *dpkg-deb:* ]] || finish unchecked "dpkg cannot read the kept package: $output"
    else
        pattern='^(missing|[M5.?]{9}) +(/.*)()$' output=$(dpkg --verify girginosvm 2>&1) || status=$?
    fi
    while IFS= read -r line; do
        [[ $line =~ $pattern ]] || continue
        has_lines=yes file=${BASH_REMATCH[2]}
        # Directories such as /usr/bin belong to all packages.
        [[ ${BASH_REMATCH[3]} == 'Mod time differs' || $file != *girginosvm* ]] || dpkg_note "$file"
    done <<<"$output"
    [[ $status = 0 || -n $has_lines ]] || finish unchecked "dpkg cannot compare the files: ${output:-exit code $status}"
    while IFS= read -r file; do
        cmp --silent "$SHARED$file" "$file" || dpkg_note "$file"
    done < <(find "$SHARED/etc" -type f -printf '/etc/%P\n' 2>/dev/null)
    for file in /usr/local/bin/{error-correlate.sh,worker-artifact-healthcheck.sh}; do
        [[ -e $file || -L $file ]] || missing+=("$file")
    done
}

# dpkg replaces each file at once, and installs no older release here. But it leaves directories as they are, and
# forgets that the package was held.
dpkg_reinstall() {
    local file wanted status=0
    wanted=$(dpkg_field db:Status-Want)
    GIRGINOSVM_NO_RESTART=1 dpkg --install --refuse-downgrade --force-depends "$package" </dev/null || status=$?
    [ "$wanted" != hold ] || dpkg --set-selections <<<'girginosvm hold'
    for file in "${changed[@]}"; do
        [[ ! -d $file || -L $file ]] || install -d -o root -g root -m 0755 "$file"
    done
    return "$status"
}

# --- checks ----------------------------------------------------------------------------------------------------------

read_arguments() {
    local word
    for word; do
        case $word in
        --check | --sync)
            [[ -z $action || $action = "$word" ]] || { echo "use either --check or --sync" >&2; exit 2; }
            action=$word
            ;;
        --json) json=yes ;;
        -h | --help) echo "$USAGE"; exit 0 ;;
        *) printf 'unknown option %q\n%s\n' "$word" "$USAGE" >&2; exit 2 ;;
        esac
    done
}

# Holds the installer's lock from here on. Files differ for a while during each change of packages.
take_turn() {
    [ "$(id -u)" = 0 ] || finish skipped "root is required; run it with sudo"
    exec 8>/run/girginosvm-file-check.lock 9>/run/girginosvm-install.lock
    flock --timeout 600 8 || finish skipped "another check has not ended within 10 minutes"
    if ! flock --nonblock 9 || [ -e $UPDATE ]; then finish skipped "girginosvm is being installed or updated"; fi
    skip_while_packages_change
    # While other nodes have their turns, releases differ, and a restart here could cost the quorum.
    if [[ $(ask_agent /v1/update) =~ \"state\":\"(checking|installing)\" ]]; then
        finish skipped "the cluster is being updated"
    fi
}

skip_while_packages_change() {
    local lock=rpm.lock
    [ $MANAGER = rpm ] || lock=/var/lib/dpkg/lock
    if [[ $(lslocks --notruncate --noheadings --output PATH) == *$lock* ]]; then
        changed=() missing=()
        finish skipped "another program is changing packages"
    fi
}

# Sets $package to the kept package of the installed release, if there is one. A damaged bundle is no reference.
find_package() {
    local name pattern='-[0-9][^/]*\.rpm'
    [ -e $KEPT ] || return 0
    [ $MANAGER = rpm ] || pattern='_[0-9][^/]*\.deb'
    name=$(grep -sxE -m 1 "[0-9a-f]{64}  packages/girginosvm$pattern" $KEPT/SHA256SUMS)
    if ! ssh-keygen -q -Y verify -n girginosvm-bundle -I girginosvm -s $KEPT/SHA256SUMS.sig \
        -f <(echo "girginosvm $(cat $KEPT/signer.pub)") <$KEPT/SHA256SUMS ||
        ! (cd $KEPT && sha256sum --check --status --strict <<<"$name"); then
        return 1
    fi >/dev/null 2>&1
    bundle_release=$(${MANAGER}_release_of "$KEPT/${name:66}") || return 1
    [ "$bundle_release" != "$release" ] || package=$KEPT/${name:66}
}

compare_files() {
    changed=() missing=()
    if [ -n "$package" ]; then reference=bundle; else reference=$MANAGER-database; fi
    ${MANAGER}_compare
}

count_differences() { echo $((${#changed[@]} + ${#missing[@]})); }

ask_agent() {
    curl --silent --fail --max-time 10 --unix-socket /run/girginosvm/agent.sock "http://localhost$1"
}

# Sets $cluster_release to that of the leader. It asks this many times, since the service may just be starting.
find_cluster_release() {
    local try
    for ((try = 1; try <= $1; try++)); do
        cluster_release=$(ask_agent /v1/membership | grep -o '"role":"leader"[^}]*' |
            sed -n 's/.*"release":"\([0-9A-Za-z.+~-]*\)".*/\1/p;q')
        [ -z "$cluster_release" ] || return 0
        [ $try = "$1" ] || sleep 1
    done
    return 1
}

# --- the repair ------------------------------------------------------------------------------------------------------

# The guard comes first and alone: protected VMs keep their network as long as it or the agent runs.
# Not girginosvm-guests: stopping that shuts the VMs down.
restart_services() {
    local status=0
    timeout 30 systemctl try-restart girginosvm-guard || status=$?
    sleep 2 # for its first renewal of the leases
    timeout 300 systemctl try-restart girginosvm-raft girginosvm && return $status
}

repair() {
    local output before_changed=("${changed[@]}") before_missing=("${missing[@]}")
    if ! output=$(${MANAGER}_reinstall 2>&1); then
        skip_while_packages_change
        finish unrepaired "$MANAGER could not install the kept bundle: $output"
    fi
    compare_files
    [ "$(count_differences)" = 0 ] || finish unrepaired "files still differ after the kept bundle was installed again"
    changed=("${before_changed[@]}") missing=("${before_missing[@]}")
    systemctl daemon-reload
    # A process may have loaded a damaged file. Services that were stopped stay so.
    if [[ " ${changed[*]} ${missing[*]}" =~ \ /usr/(libexec|lib/systemd)/ ]]; then
        output=$(restart_services 2>&1) ||
            finish unrepaired "the files were repaired, but the services do not start: ${output:-see girginosvm doctor}"
    fi
}

main() {
    local reinstall="run the installer of the cluster's release again" state=equal different=differs
    local files is_damaged='' tries=3
    read_arguments "$@"
    take_turn
    [ "$action" != --sync ] || different=unrepaired
    release=$(${MANAGER}_release 2>&1 | sort -u | paste -sd ' ')
    if [[ $release != [0-9]* || $release == *' '* ]]; then
        local answer=$release
        release=''
        finish unchecked "$MANAGER does not have exactly one release of girginosvm ($answer); $reinstall"
    fi
    find_package || is_damaged=yes
    compare_files

    files="the files of girginosvm $release are those of the kept bundle"
    [ -n "$package" ] || files="the files of girginosvm $release are those that $MANAGER has installed"
    if [ "$(count_differences)" != 0 ]; then
        skip_while_packages_change
        files="files of girginosvm $release differ: $(count_differences)"
        [ -n "$package" ] || finish $different "$files. No intact bundle of this release is kept; $reinstall"
        [ "$action" = --sync ] || finish differs "$files. Run: $0 --sync"
        repair
        state=repaired tries=30 files="files of girginosvm $release were installed again: $(count_differences)"
    fi

    if [[ $MANAGER = dpkg && $(dpkg_field db:Status-Status) =~ ^(half-|unpacked) ]]; then
        skip_while_packages_change
        finish unchecked "dpkg has not completed the installation of girginosvm $release; $reinstall"
    fi

    stage=bundle
    [ -z "$is_damaged" ] || finish unchecked "the kept bundle in $KEPT is damaged; $reinstall"
    [[ -z $bundle_release || -n $package ]] ||
        finish $different "girginosvm $release is installed, but the kept bundle has $bundle_release; $reinstall"

    stage=cluster
    find_cluster_release $tries ||
        finish unchecked "$files, but the cluster's release is unknown; see: girginosvm quorum"
    [ "$cluster_release" = "${release%-*}" ] ||
        finish $different "$files, but the cluster's leader has $cluster_release; see: girginosvm update status"
    finish $state "$files"
}

main "$@"
exit
