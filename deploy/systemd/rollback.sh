#!/usr/bin/env bash
# Selects the newest installation of a version, with its systemd unit, on machines. Restarts nothing.
#   deploy/systemd/rollback.sh VERSION ADDRESS...
# To select one build, give all that follows "/opt/coordinator-" in the name of its directory.
set -euo pipefail
: "${2:?usage: deploy/systemd/rollback.sh VERSION ADDRESS...}"
variables=$(printf 'version=%q' "$1")
shift

steps='
    set -e
    release=
    for candidate in "/opt/coordinator-$version" "/opt/coordinator-$version"-*; do
        [ ! -x "$candidate/bin/coordinator" ] || release=$candidate
    done
    if [ -z "$release" ]; then
        echo "$version is not among the installations:" /opt/coordinator-* >&2
        exit 1
    fi
    if [ -f "$release/coordinator.service" ]; then
        install -m 644 "$release/coordinator.service" /etc/systemd/system/coordinator.service
    fi
    ln -sfT "$release" /opt/coordinator
    systemctl daemon-reload
    echo "$release"'

status=0
for host in "$@"; do
    if release=$(deploy/systemd/on_member "$host" "$variables $steps" </dev/null); then
        echo "$host: selected $release"
    else
        # One unreachable machine must not leave the others on the faulty release.
        echo "$host: NOT rolled back" >&2
        status=1
    fi
done
exit $status
