#!/usr/bin/env bash
# Replaces the data of all members that env.sh names with a backup, and starts them as a new cluster.
#   deploy/systemd/restore.sh FILE [FLAG...]
# Flags such as --to go to `coordctl snapshot restore`. No member is stopped until all machines have
# passed the checks and unpacked the backup.
set -euo pipefail
: "${CLUSTER:?run . deploy/systemd/env.sh ADDRESS... first}"
backup=${1:?usage: deploy/systemd/restore.sh FILE [FLAG...]}
shift
flags=
for flag in "$@"; do
    flags+=$(printf ' %q' "$flag")
done
data=/var/lib/coordinator/data
token=restore-$(date +%s)-$$

# Runs a command on all members at once, because a starting member waits for the others.
on_all() {
    printf '%s\n' $HOSTS | xargs -P 0 -I @HOST@ deploy/systemd/on_member @HOST@ "$@"
}

# Prints the newest format that the selected release reads.
check='
    set -e
    volume=/var/lib/coordinator
    if mountpoint -q $volume/data || [ -L $volume/data ]; then
        echo "$volume/data is a mount point or a link, which a restore cannot replace:" \
            "mount the volume at $volume instead" >&2
        exit 1
    fi
    if findmnt --fstab $volume >/dev/null 2>&1 ||
        grep -qsx AssertPathIsMountPoint=$volume /etc/systemd/system/coordinator.service.d/*; then
        if ! mountpoint -q $volume; then
            echo "the volume at $volume is not mounted" >&2
            exit 1
        fi
    fi
    cd /opt/coordinator
    bin/python -m coordinator config show --config-file /etc/coordinator/coordinator.toml >/dev/null
    bin/python -c "from coordinator.wire.command import FORMAT; print(FORMAT)"'

refuse() {
    echo "NOT restored: $1; no member was stopped" >&2
    exit 1
}

summary=$(coordctl snapshot status "$backup" -w json) || refuse "$backup cannot be used"
format=$(grep -o '"format": *[0-9]*' <<<"$summary" | tr -dc 0-9)
common=
for host in $HOSTS; do
    readable=$(deploy/systemd/on_member "$host" "$check" </dev/null) || refuse "$host is not ready"
    if [ "$format" -gt "$readable" ]; then
        refuse "$backup has format $format, but the release on $host reads only up to format $readable"
    fi
    # Releases with different formats would restore different clusters.
    if [ "${common:=$readable}" != "$readable" ]; then
        refuse "$host has another release than ${HOSTS%% *}"
    fi
done

trap 'on_all rm -rf "$data.$token"' EXIT
for host in $HOSTS; do
    deploy/systemd/on_member "$host" "coordctl snapshot restore - --data-dir $data.$token \
        --name $host --initial-cluster $CLUSTER --initial-cluster-token $token \
        --initial-advertise-peer-urls https://$host:2380 $flags &&
        chown -R coordinator: $data.$token" <"$backup" || refuse "$host did not unpack the backup"
done
trap - EXIT

on_all systemctl stop coordinator
if [[ $CLUSTER != *,* ]]; then
    # A member that is restored alone refuses settings that still list the lost machines.
    on_all "sed -i -e '/^initial-cluster *=/s|=.*|= \"$CLUSTER\"|' \
        -e '/^initial-cluster-state/s|auto|existing|' /etc/coordinator/coordinator.toml"
fi
on_all mv -T --backup=numbered "$data.$token" "$data"
on_all systemctl enable --now coordinator
