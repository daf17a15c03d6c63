#!/bin/sh
# Runs a command, and shows its output only if it fails: `sh tools/quietly.sh LABEL COMMAND...`.
label=$1
shift
if output=$("$@" 2>&1); then
    echo "passed: $label"
else
    status=$?
    printf '%s\n' "$output" "FAILED: $label"
    exit "$status"
fi
