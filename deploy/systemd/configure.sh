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
    # A sole member that has lost its data must not create an empty cluster.
    state=existing
fi
staged=$(mktemp -d)
trap 'rm -r "$staged"' EXIT
cp certs/{ca,server,server-key,peer-ca,peer,peer-key}.pem certs/revoked.crl "$staged"

# Prints the IPv4 address that a host name has on its own machine.
resolve() {
    local records
    records=$(deploy/systemd/on_member "$1" "getent ahostsv4 $1 || true" </dev/null) || return
    # Many systems map their own name to one of these addresses, which no other machine can reach.
    if ! awk '$2 == "STREAM" && $1 !~ /^127\.0\.[01]\.1$/ && !found++ { print $1 }
        END { exit !found }' <<<"$records"; then
        echo "$1 does not resolve to a reachable IPv4 address on that machine: check its /etc/hosts" >&2
        return 1
    fi
}

# Prints a member's settings. A member with a host name advertises it, but listens on its address.
settings() {
    local host=$1 address=$1
    if [[ $host != \[* && $host == *[!0-9.]* ]] && grep -q '^listen-.*@HOST@' deploy/coordinator.toml; then
        address=$(resolve "$host") || return
        if ! grep -q '^initial-advertise-peer-urls' deploy/coordinator.toml; then
            echo "initial-advertise-peer-urls = [\"https://$host:2380\"]"
        fi
    fi
    sed -e "/^listen-/s|@HOST@|$address|g" \
        -e "s|@HOST@|$host|g" \
        -e "s|@CLUSTER@|$CLUSTER|" \
        -e "/^initial-cluster-state/s|auto|$state|" deploy/coordinator.toml
}

status=0
for host in $HOSTS; do
    # The files are moved into place last, so that a running member can always read them.
    if settings "$host" >"$staged/coordinator.toml" &&
        tar -cf - -C "$staged" . | deploy/systemd/on_member "$host" "set -e
        rm -rf /etc/coordinator/staged
        install -d -m 755 /etc/coordinator
        install -d -m 700 /etc/coordinator/staged
        cd /etc/coordinator/staged
        tar -xof -
        chown root:coordinator *
        chmod 640 *
        chmod 644 ca.pem
        mv * ..
        rm -r /etc/coordinator/staged"; then
        echo "$host: configured"
    else
        # One unreachable machine must not keep a revocation from the others.
        echo "$host: NOT configured" >&2
        status=1
    fi
done
exit $status
