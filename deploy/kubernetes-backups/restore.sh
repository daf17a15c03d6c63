#!/bin/sh
# Restores a backup into the first three pods, which pause-patch.yaml has paused, in kubectl's current namespace.
#   restore.sh FILE
# Each pod keeps its previous data in /var/lib/coordinator/data.before-restore-TIME; delete it when
# you no longer need it. If the script fails, run it again before you resume the pods.
set -eu

backup=${1:?usage: restore.sh FILE}
token=restore-$(date +%s)

for number in 0 1 2; do
    # shellcheck disable=SC2016  # The pod expands the variables.
    kubectl exec --stdin "coordinator-$number" -- sh -euc '
        : "${MEMBER_PAUSED:?apply pause-patch.yaml first}"
        data=$COORDINATOR_DATA_DIR
        rm -rf "$data.new"
        TMPDIR=${data%/*} coordctl snapshot restore - --data-dir "$data.new" --name "$POD_NAME" \
            --initial-cluster "$MEMBERS" --initial-cluster-token "$1" \
            --initial-advertise-peer-urls "https://$POD_NAME.coordinator.$POD_NAMESPACE.svc:2380"
    ' restore "$token" <"$backup"
done
# The data is replaced only after every pod has unpacked the backup.
for number in 0 1 2; do
    # shellcheck disable=SC2016
    kubectl exec --stdin "coordinator-$number" -- sh -euc '
        data=$COORDINATOR_DATA_DIR
        [ ! -e "$data" ] || mv "$data" "$data.before-$1"
        mv "$data.new" "$data"
        sync "${data%/*}"
    ' restore "$token" </dev/null
done
echo "All three pods are restored."
