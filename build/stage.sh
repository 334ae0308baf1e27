#!/bin/bash
# Runs a command as a stage of a test run. The outermost stage ends with a list of all stages and their seconds.
#
#   stage.sh NAME COMMAND...
set -u
name=$1
shift
if [ -z "${STAGES_FILE:-}" ]; then
    STAGES_FILE=$(mktemp)
    STAGES_BEGAN=$EPOCHSECONDS
    export STAGES_FILE STAGES_BEGAN
    trap print_stages EXIT
fi

# shellcheck disable=SC2317
print_stages() {
    printf '\n%-34s %8s %8s\n' stage 'began at' seconds
    sort -n "$STAGES_FILE" | cut -f2-
    echo "on $(nproc) cores of$(grep -m1 '^model name' /proc/cpuinfo | cut -d: -f2)"
    rm -f "$STAGES_FILE"
}

indent=${STAGES_INDENT:-} order=${EPOCHREALTIME//[!0-9]/} began=$EPOCHSECONDS
trap : INT # Ctrl-C ends the command, and the stage is listed as failed
STAGES_INDENT="$indent  " "$@"
code=$?
printf '%s\t%-34s %8d %8d%s\n' "$order" "$indent$name" $((began - STAGES_BEGAN)) $((EPOCHSECONDS - began)) \
    "$([ $code = 0 ] || echo '  FAILED')" >>"$STAGES_FILE"
exit $code
