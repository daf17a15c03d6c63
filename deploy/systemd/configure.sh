#!/usr/bin/env bash
# Copies deploy/coordinator.toml and the members' files in certs/ to all members that env.sh names.
# Members reload certificates automatically, and read the settings at their next start.
set -euo pipefail
: "${CLUSTER:?run . deploy/systemd/env.sh ADDRESS... first}"
if [ $# -ne 0 ]; then
    echo "configure.sh takes no arguments: it configures $HOSTS" >&2
    exit 2
fi

state=auto
if [[ $CLUSTER != *,* ]]; then
    # A sole member has nobody to ask, which the state "auto" requires.
    state=existing
fi
staged=$(mktemp -d)
trap 'rm -r "$staged"' EXIT
cp certs/{ca,server,server-key,peer-ca,peer,peer-key}.pem certs/revoked.crl "$staged"

status=0
for host in $HOSTS; do
    sed "s|@HOST@|$host|g; s|@CLUSTER@|$CLUSTER|; /^initial-cluster-state/s|auto|$state|" \
        deploy/coordinator.toml >"$staged/coordinator.toml"
    # The files are moved into place last, so that a running member can always read them.
    if tar -cf - -C "$staged" . | ssh "root@$host" "set -e
        install -d -m 755 /etc/coordinator
        install -d -m 700 /etc/coordinator/staged
        cd /etc/coordinator/staged
        tar -xof -
        chown root:coordinator *
        chmod 640 *
        chmod 644 ca.pem
        mv * ..
        rmdir ../staged"; then
        echo "$host: configured"
    else
        # One unreachable machine must not keep a revocation from the others.
        echo "$host: NOT configured" >&2
        status=1
    fi
done
exit $status
