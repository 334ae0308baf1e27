#!/bin/bash
# girginosvm-update.service: carries out one request of the agent. It installs a release, watches it, and installs the
# old one again if the new one does not work. VMs keep running. docs/operate/updates.md describes the steps.
#
# It is a part of each bundle, and the one of the installed release runs. Each step is recorded before it begins, and
# can be repeated, so the next start continues after a kill or a power failure.
# hypervisor/release/driver.py writes the request and reads the result.
# shellcheck source-path=SCRIPTDIR source=install.sh
. "$(dirname "$0")/install.sh"

readonly REQUEST=$UPDATE/request RESULTS=$UPDATE/results
readonly OLD=$UPDATE/old       # a copy of the installed bundle; while it exists, the service runs its update.sh
readonly TARGET=$UPDATE/target # the verified bundle that is to be installed
readonly NOTES=$UPDATE/notes   # what has to be known after a restart of this script
readonly PASSED=/run/girginosvm-update.passed # the list of files of the last bundle whose selftest has passed
readonly PROGRAM=/usr/libexec/girginosvm
readonly LIMIT_S=${UPDATE_LIMIT_S:-180} STABLE_S=${UPDATE_STABLE_S:-30}
readonly MAX_CRASHES=3 MAX_STARTS=5 KEPT_RESULTS=20
readonly UNITS=(girginosvm-guard girginosvm-raft girginosvm)

value_in() { sed -n "/^$2=/{s///p;q}" "$1" 2>/dev/null || :; }
version_of() { release_of "$1" | cut -d- -f1; }
now() { cut -d. -f1 /proc/uptime; }
ask_agent() { curl -fsS --max-time 10 --unix-socket /run/girginosvm/agent.sock "http://localhost$1"; }
run_ids() { systemctl show -P InvocationID "$@" | paste -sd ' '; }

# Replaces a file by standard input, so that it has the old or the new content after a power failure.
write_file() {
    cat >$UPDATE/draft
    sync $UPDATE/draft
    mv $UPDATE/draft "$1"
    sync "$(dirname "$1")"
}

note() { echo "$1=$2" >>$NOTES && sync $NOTES $UPDATE; }

# record STATE STEP [REASON]
record() {
    state=$1 step=$2 reason=$(paste -sd ' ' <<<"${3:-}" | tr -s '[:blank:]' ' ' | tr -d '\000-\037')
    reason=${reason:0:1000}
    printf 'state=%s\nstep=%s\nreason=%s\n' "$state" "$step" "$reason" | write_file "$RESULTS/$id"
    say "$action $version: $state, step $step${reason:+: $reason}"
}

# --- steps: each runs in a subshell, and prints the reason if it fails -----------------------------------------------

refuse() { echo "$*"; exit 1; }

# copy_bundle SCRIPT DIRECTORY: verifies a bundle, and puts it there.
copy_bundle() {
    (bundle=$1 && open_bundle) || return
    find $NEW -exec sync {} + && mv $NEW "$2" && sync $UPDATE
}

require_installed() {
    [ "$(installed_releases)" = "$(release_of "$1")" ] ||
        refuse "girginosvm $(installed_releases) was not installed from $KEPT; run the bundle of that release once"
}

verify() {
    local source reason needed free
    reason=$(system_fault)
    [ -z "$reason" ] || refuse "$reason"
    source=$(value_in $REQUEST bundle)
    if [[ $action == *rollback ]]; then
        [ -e $PREVIOUS ] || refuse "this host has no previous release"
        source=$PREVIOUS/install.sh
    fi
    needed=$((1000 + 3 * $(du -sm $KEPT | cut -f1))) free=$(($(df --output=avail -m $DATA | tail -n 1)))
    [ $free -ge $needed ] || refuse "$DATA has $free MB of free space; $needed MB are required"

    [ -e $OLD ] || reason=$(copy_bundle $KEPT/install.sh $OLD) ||
        refuse "the host could not return to its release, because $KEPT is damaged: $reason"
    require_installed $OLD
    rm -rf $TARGET
    # The previous release may be from before a change of the key.
    [[ $action != *rollback ]] || key=$(ssh-keygen -lf $PREVIOUS/signer.pub | cut -d' ' -f2)
    copy_bundle "$source" $TARGET
    reason=$(bundle_fault $TARGET)
    [ -z "$reason" ] || refuse "$reason"
    [[ $action == *rollback ]] || is_newer "$(version_of $TARGET)" "$(version_of $OLD)" ||
        refuse "$(version_of $TARGET) is not newer than the installed release $(version_of $OLD)"
    [ "$(version_of $TARGET)" = "$version" ] || refuse "the bundle has release $(version_of $TARGET), not $version"
}

# when_unlocked FUNCTION BUNDLE: runs test_package or replace_package.
when_unlocked() {
    local output deadline=$(($(now) + 600))
    until output=$("$@" 2>&1 </dev/null); do
        [[ $output == *"$LOCKED"* && $(now) -lt $deadline ]] || refuse "$UNPACKER cannot install the package: $output"
        sleep 2 # another program is changing packages
    done
    [ -z "$output" ] || say "$output"
}

check() {
    local output
    when_unlocked test_package $TARGET
    try_release $TARGET
    if ! cmp -s $TARGET/SHA256SUMS $PASSED; then
        output=$(timeout -v -k 10 600 $TRIAL/usr/bin/girginosvm selftest 2>&1 </dev/null) ||
            refuse "release $version fails its selftest: $(grep -m 1 FAILED <<<"$output" || tail -n 1 <<<"$output")"
        cp $TARGET/SHA256SUMS $PASSED
    fi
    rm -rf $TRIAL
    note problems "$(count_problems "$(ask_agent /v1/health)")"
    note processes "$(run_ids girginosvm-raft girginosvm)"
}

install_release() {
    local files file
    when_unlocked replace_package "$1"
    files=$(package_files)
    # What an interrupted rpm or dpkg leaves: files of a package that it has not recorded, and unfinished ones.
    find $PROGRAM ! -type d | { grep -vxFf <(echo "$files") || :; } | xargs -rd '\n' rm -f
    while read -r file; do remove_unfinished "$file"; done < <(grep -v "^$PROGRAM/" <<<"$files")
    xargs -d '\n' dirname <<<"$files" | sort -u | xargs -d '\n' sync 2>/dev/null || : # documentation may be left out
    systemctl daemon-reload
    # A socket that only the other release has would stay active without its unit.
    systemctl list-units --state=not-found --plain --no-legend 'girginosvm*.socket' | cut -d' ' -f1 | xargs -r systemctl stop || :
}

# The last line that a unit has logged, or the sentence in it.
last_words() {
    journalctl --quiet --output=cat --lines=1 "_SYSTEMD_UNIT=$1.service" | sed 's/.*"detail":"\([^"]*\)".*/\1/'
}

# The guard comes first and alone: while it is away, the agent keeps protected VMs connected, and the other way round.
restart_guard() {
    local started
    systemctl reset-failed "${UNITS[@]}" || :
    timeout 30 systemctl restart girginosvm-guard || refuse "girginosvm-guard does not start: $(last_words girginosvm-guard)"
    started=$(run_ids girginosvm-guard)
    sleep 2
    [ "$(run_ids girginosvm-guard)" = "$started" ] || refuse "girginosvm-guard has ended: $(last_words girginosvm-guard)"
}

restart_services() {
    restart_guard
    systemctl restart --no-block girginosvm-raft girginosvm
}

# Prints the problems in an answer of /v1/health as JSON, and how many they are. (A minimal AlmaLinux has no jq.)
list_problems() { grep -oP '"problems": ?\[\K("([^"\\]|\\.)*",? ?)*' <<<"$1" || :; }
count_problems() { list_problems "$1" | { grep -oP '"([^"\\]|\\.)*"' || :; } | wc -l; }

# Prints what is wrong with the node, if anything is. Problems that it has had before are not those of the release.
find_fault() {
    local unit health before
    for unit in "${UNITS[@]}"; do
        systemctl is-active --quiet "$unit" || { echo "$unit does not run: $(last_words "$unit")"; return; }
    done
    health=$(ask_agent /v1/health 2>&1) || { echo "the agent does not answer: $health"; return; }
    before=$(value_in $NOTES problems)
    if ! grep -qP "\"version\": ?\"\\Q$1\\E\"" <<<"$health"; then
        echo "the agent is not of release $1"
    elif [ "$(count_problems "$health")" -gt "${before:-0}" ]; then
        echo "it reports $(list_problems "$health")"
    elif ! ask_agent '/v1/nodes?limit=1&fresh=1' >/dev/null 2>&1; then
        echo "it has not caught up with a leader"
    fi
}

# Waits until the release of a bundle has worked for $STABLE_S, in the same processes.
watch_release() {
    local expected deadline=$(($(now) + LIMIT_S)) since='' processes='' unit fault last_fault='its services restart'
    expected=$(version_of "$1" | tr -d '~') # the program calls itself 0.4.0rc1
    while [ "$(now)" -le $deadline ]; do
        for unit in "${UNITS[@]}"; do
            [ "$(systemctl show -P NRestarts "$unit")" -lt $MAX_CRASHES ] ||
                refuse "$unit of release $expected ends again and again: $(last_words "$unit")"
        done
        fault=$(find_fault "$expected")
        if [ -n "$fault" ]; then
            since='' last_fault=$fault
        elif [ -z "$since" ] || [ "$(run_ids "${UNITS[@]}")" != "$processes" ]; then
            since=$(now) processes=$(run_ids "${UNITS[@]}")
        elif [ $(($(now) - since)) -ge "$STABLE_S" ]; then
            return 0
        fi
        sleep 1
    done
    refuse "release $expected was not healthy for $STABLE_S s within $LIMIT_S s: $last_fault"
}

keep_target() {
    same_bundle $TARGET $KEPT || { rm -rf $NEW && cp -al $TARGET $NEW && keep_bundle; }
}

watch_target() {
    same_bundle $TARGET $KEPT || watch_release $TARGET
    keep_target
}

return_to_old() {
    local refusal status=0
    refusal=$(try_release $OLD) || status=$?
    if [ $status = 5 ]; then # the feature level was raised meanwhile; only the new release has a chance to work
        keep_target
        refuse "$refusal"
    fi
    install_release $OLD
    (restart_guard) >&2 || : # the watch shows what becomes of it
    [ "$(run_ids girginosvm-raft girginosvm)" = "$(value_in $NOTES processes)" ] ||
        systemctl restart --no-block girginosvm-raft girginosvm
    watch_release $OLD
}

# --- the order of the steps ------------------------------------------------------------------------------------------

run_step() {
    set -e
    [ "$(grep -csx "started=$step" $NOTES)" -le $MAX_STARTS ] || refuse "the step $step was interrupted $MAX_STARTS times"
    case $step in
    verify) verify ;;
    check) check ;;
    install) install_release $TARGET ;;
    restart) restart_services ;;
    watch) watch_target ;;
    return) return_to_old ;;
    esac
}

# Runs the present step, and records the next one or the end.
advance() {
    local fault status
    note started "$step"
    # Not as a condition: bash would then ignore the failures of commands inside.
    set +e
    fault=$(run_step)
    status=$?
    set -e
    [ $status -le 128 ] || exit $status # killed; systemd starts the service again
    if [ $status != 0 ]; then
        fault=${fault:-"the step $step has failed; see: journalctl -u girginosvm-update"}
        case $step in
        verify | check) record failed "$step" "$fault" ;;
        return) record failed return "$reason; the return to the old release has failed, too: $fault" ;;
        *) record running return "$fault" ;;
        esac
        return
    fi
    case $step in
    verify) record running check ;;
    check) if [[ $action == check* ]]; then record 'done' check; else record running install; fi ;;
    install) record running restart ;;
    restart) record running watch ;;
    watch) record 'done' watch ;;
    return) record returned return "$reason" ;;
    esac
}

# The request goes last: until then the agent sends no other one.
finish() {
    rm -rf $TRIAL
    [ ! -e $OLD ] || mv $OLD $TRIAL
    rm -rf $TRIAL $TARGET $NEW $NOTES
    find $RESULTS -type f ! -name "$id" -printf '%T@ %p\n' | sort -rn | tail -n +$KEPT_RESULTS | cut -d' ' -f2 | xargs -r rm
    sync $UPDATE
    rm $REQUEST
    sync $UPDATE
}

# The action verify, of a self-test: what each update does first with the installed bundle. The installer waits for it
# while it holds the lock, so it uses none of the installer's files.
verify_installed() {
    local fault
    NEW=$UPDATE/verified
    # Links in place of copies, which could fill the disk.
    take_file() { mkdir -p "$(dirname "$NEW/$2")" && ln -- "$KEPT/$2" "$NEW/$2" 2>&1; }
    rm -f $RESULTS/selftest-* # they must not displace the results of updates
    record running verify
    if fault=$(bundle=$KEPT/install.sh && open_bundle && require_installed "$NEW"); then
        record 'done' verify
    else
        record failed verify "the installed bundle cannot be used for an update: $fault"
    fi
    rm -rf "$NEW"
    [ "$(value_in $REQUEST id)" != "$id" ] || rm -f $REQUEST # the sender may have given up, and another one have come
}

read_request() {
    mkdir -p $RESULTS
    id=$(value_in $REQUEST id) action=$(value_in $REQUEST action) version=$(value_in $REQUEST version)
    [[ $id =~ ^[A-Za-z0-9][A-Za-z0-9.-]{0,127}$ ]] || { say "$REQUEST has no valid id"; rm -f $REQUEST; exit 0; }
}

run_request() {
    [ -e $REQUEST ] || return 0
    read_request
    [ "$action" != verify ] || { verify_installed; return; }
    exec 9>$LOCK
    flock 9
    [ "$(value_in $REQUEST id)" = "$id" ] || return 0 # it has ended meanwhile
    keep_previous
    state=$(value_in "$RESULTS/$id" state) step=$(value_in "$RESULTS/$id" step) reason=$(value_in "$RESULTS/$id" reason)
    if ! [[ $action =~ ^(check|install|check-rollback|rollback)$ ]]; then
        record failed verify "the update service does not know the action $action"
    elif [ -z "$state" ]; then
        record running verify
    fi
    while [ "$state" = running ]; do advance; done
    finish
}

run_request
exit
