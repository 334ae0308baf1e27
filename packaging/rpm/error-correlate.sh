#!/bin/bash
# Finds known causes of faults in the logs of this host. It takes the options of: girginosvm doctor logs
# Exit code: 0 none; 1 errors, or a log that cannot be read; 2 critical causes, or wrong options.

# A damaged program can end with any code, and an empty one with 0.
if [[ $(/usr/bin/girginosvm --version 2>/dev/null) != "girginosvm "* ]]; then
    echo "${0##*/}: no log was read: girginosvm does not start. Run: /usr/local/bin/worker-artifact-healthcheck.sh --sync" >&2
    exit 1
fi
/usr/bin/girginosvm doctor logs "$@"
status=$?
exit $((status > 2 ? 1 : status))
