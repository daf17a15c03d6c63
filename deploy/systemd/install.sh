#!/usr/bin/env bash
# Installs the wheel in dist/, the coordinator user and the systemd unit on machines. Starts nothing.
#   deploy/systemd/install.sh ADDRESS...
set -euo pipefail
: "${1:?usage: deploy/systemd/install.sh ADDRESS...}"

wheels=(dist/coordinator_server-*.whl)
if [ ${#wheels[@]} -ne 1 ] || [ ! -f "${wheels[0]}" ]; then
    echo "dist/ must contain exactly one server wheel: run make dist" >&2
    exit 1
fi
wheel=${wheels[0]#dist/}
# Each release has its own directory, because a running member still imports modules from its own.
release=/opt/coordinator-$(cut -d- -f2 <<<"$wheel")

for host in "$@"; do
    tar -cf - -C dist "$wheel" -C ../deploy/systemd coordinator.service coordinator.sysusers |
        ssh "root@$host" "set -e
            umask 022
            python3 -m venv $release
            cd $release
            tar -xof -
            bin/pip install --quiet ./$wheel
            ln -sfT $release /opt/coordinator
            ln -sf /opt/coordinator/bin/coordinator /opt/coordinator/bin/coordctl /usr/local/bin/
            install -D -m 644 coordinator.sysusers /etc/sysusers.d/coordinator.conf
            install -D -m 644 coordinator.service /etc/systemd/system/coordinator.service
            systemd-sysusers
            install -d -m 700 /var/lib/coordinator /var/lib/coordinator/data
            chown coordinator: /var/lib/coordinator /var/lib/coordinator/data
            systemctl daemon-reload"
    echo "$host: installed $wheel"
done
