#!/bin/sh
# Replaces the data of the members in compose.yaml with a backup, and starts them as a new cluster.
#   deploy/compose-restore.sh FILE [FLAG...]
# Flags such as --to go to `coordctl snapshot restore`. No member is stopped until all have unpacked
# the backup. Each keeps its previous data in its volume, as data.before-restore-TIME.
set -eu

backup=${1:?usage: deploy/compose-restore.sh FILE [FLAG...]}
shift
members="member-a member-b member-c"
token=restore-$(date +%s)-$$

compose() {
    docker compose --file "$(dirname "$0")/compose.yaml" "$@"
}

# Runs a script in a new container that has a member's settings and volumes.
beside() {
    service=$1 script=$2
    shift 2
    compose run --rm --no-deps -T --entrypoint sh "$service" -euc "$script" restore "$token" "$@"
}

for member in $members; do
    # shellcheck disable=SC2016  # The container expands the variables.
    beside "$member" '
        data=$COORDINATOR_DATA_DIR token=$1
        shift
        rm -rf "$data.new"
        TMPDIR=${data%/*} coordctl snapshot restore - --data-dir "$data.new" \
            --name "$COORDINATOR_NAME" --initial-cluster "$COORDINATOR_INITIAL_CLUSTER" \
            --initial-advertise-peer-urls "$COORDINATOR_INITIAL_ADVERTISE_PEER_URLS" \
            --initial-cluster-token "$token" "$@"
    ' "$@" <"$backup"
done
# shellcheck disable=SC2086
compose stop $members
for member in $members; do
    # shellcheck disable=SC2016
    beside "$member" '
        data=$COORDINATOR_DATA_DIR
        [ ! -e "$data" ] || mv "$data" "$data.before-$1"
        mv "$data.new" "$data"
        sync "${data%/*}"
    ' </dev/null
done
# shellcheck disable=SC2086
compose up --wait $members
