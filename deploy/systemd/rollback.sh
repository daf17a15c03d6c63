#!/usr/bin/env bash
# Selects the newest installation of a version, with its systemd unit, on machines. Restarts nothing.
#   deploy/systemd/rollback.sh [--keep-data] VERSION ADDRESS...
# To select one build, give all that follows "/opt/coordinator-" in the name of its directory.
# All machines are checked before any is changed. If the release cannot start with a member's data or
# settings, --keep-data refuses it. Without that flag the script warns, because a restore may follow.
set -euo pipefail
keeps_data=
if [ "${1-}" = --keep-data ]; then
    keeps_data=yes
    shift
fi
: "${2:?usage: deploy/systemd/rollback.sh [--keep-data] VERSION ADDRESS...}"
version=$1
shift

locate=$(printf 'version=%q' "$version")'
    set -e
    release=
    for candidate in "/opt/coordinator-$version" "/opt/coordinator-$version"-*; do
        [ ! -x "$candidate/bin/coordinator" ] || release=$candidate
    done
    if [ -z "$release" ]; then
        echo "$version is not among the installations:" /opt/coordinator-* >&2
        exit 1
    fi
    cd "$release"'

# Prints why a member could not start with the release, if it could not.
check='
    data=/var/lib/coordinator/data
    format=$(grep -hsw format $data/log/identity $data/replica | tr -dc 0-9)
    if [ -n "$format" ]; then
        readable=$(bin/python -c "from coordinator.wire.command import FORMAT; print(FORMAT)")
        if [ "$format" -gt "$readable" ]; then
            echo "the data has format $format, but $version reads only up to format $readable;" \
                "a downgrade needs restore.sh with a backup from before the upgrade"
        fi
    elif [ -e $data/state.db ]; then
        echo "the format of the data in $data cannot be determined"
    fi
    settings=/etc/coordinator/coordinator.toml
    show="-m coordinator config show --config-file $settings"
    if [ -f $settings ] && ! problems=$(bin/python $show 2>&1 >/dev/null) &&
        /opt/coordinator/bin/python $show >/dev/null 2>&1; then
        echo "$version rejects the settings: $problems"
    fi'

switch='
    if [ -f coordinator.service ]; then
        install -m 644 coordinator.service /etc/systemd/system/coordinator.service
    fi
    former=$(readlink /opt/coordinator || true)
    ln -sfT "$release" /opt/coordinator
    systemctl daemon-reload
    echo "$release" "${former##*/coordinator-}"'

is_refused='' cannot_start=''
for host in "$@"; do
    if ! problems=$(deploy/systemd/on_member "$host" "$locate $check" </dev/null); then
        echo "$host: the check failed; leave this address out to roll back the others" >&2
        is_refused=yes
    elif [ -n "$problems" ]; then
        echo "$host: $problems" >&2
        cannot_start+=" $host"
    fi
done
if [ -n "$is_refused" ] || [[ -n $keeps_data && -n $cannot_start ]]; then
    echo "NOT rolled back: no machine was changed" >&2
    exit 1
fi

status=0
for host in "$@"; do
    if selected=$(deploy/systemd/on_member "$host" "$locate $switch" </dev/null); then
        read -r release former <<<"$selected"
        echo "$host: selected $release"
        if [[ "$cannot_start " == *" $host "* ]]; then
            echo "$host: WARNING: this member cannot restart now." \
                "To undo the selection, run: deploy/systemd/rollback.sh $former $host" >&2
        fi
    else
        # A machine that fails now must not leave the others on the faulty release.
        echo "$host: NOT rolled back" >&2
        status=1
    fi
done
exit $status
