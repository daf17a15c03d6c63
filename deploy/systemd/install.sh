#!/usr/bin/env bash
# Installs the wheel in dist/ with the packages in requirements.lock, the coordinator user and the
# systemd unit on machines. Starts nothing. DEPLOY_PYTHON names the machines' interpreter.
#   deploy/systemd/install.sh ADDRESS...
# No machine switches to the new release until all machines can run it.
set -euo pipefail
: "${1:?usage: deploy/systemd/install.sh ADDRESS...}"

wheels=(dist/coordinator_server-*.whl)
if [ ${#wheels[@]} -ne 1 ] || [ ! -f "${wheels[0]}" ]; then
    echo "dist/ must contain exactly one server wheel: run make dist" >&2
    exit 1
fi
wheel=${wheels[0]#dist/}
# Each installation has a new directory, because builds share version numbers, and because a
# running member still imports modules from its own.
release=/opt/coordinator-$(cut -d- -f2 <<<"$wheel")-$(date -u +%Y%m%dT%H%M%S)-$$
variables=$(printf 'wheel=%q release=%q python=%q' "$wheel" "$release" "${DEPLOY_PYTHON:-python3}")

prepare='
    set -e
    umask 022
    if ! "$python" -c "import sys; sys.exit(sys.version if sys.version_info < (3, 11) else 0)"; then
        echo "$python is not Python 3.11 or later: name another interpreter in DEPLOY_PYTHON" >&2
        exit 1
    fi
    mkdir -p /opt
    mkdir "$release"
    trap "rm -r $release" EXIT
    trap "exit 1" HUP INT PIPE TERM
    cd "$release"
    tar -xof -
    "$python" -m venv "$release"
    for path in "$(grep ^home pyvenv.cfg | cut -d" " -f3-)" "$(readlink -f bin/python)"; do
        # ProtectHome and PrivateTmp hide these directories.
        case $path in /home/* | /root/* | /run/user/* | /tmp/* | /var/tmp/*)
            echo "the systemd unit cannot run Python from $path:" \
                "name a system-wide interpreter in DEPLOY_PYTHON" >&2
            exit 1
        esac
    done
    bin/pip install --quiet --require-hashes --requirement requirements.lock
    bin/pip install --quiet --no-deps "./$wheel"
    bin/pip check

    install -D -m 644 coordinator.sysusers /etc/sysusers.d/coordinator.conf
    systemd-sysusers
    if ! setpriv --reuid=coordinator --regid=coordinator --init-groups \
        bin/coordinator --version >/dev/null; then
        echo "the user coordinator cannot run $python: name another interpreter in DEPLOY_PYTHON" >&2
        exit 1
    fi
    install -d -m 700 /var/lib/coordinator /var/lib/coordinator/data
    chown coordinator: /var/lib/coordinator /var/lib/coordinator/data
    trap - EXIT'

switch='
    set -e
    cd "$release"
    unit=/etc/systemd/system/coordinator.service
    if [ -d /opt/coordinator ] && [ ! -L /opt/coordinator ]; then
        # A manual installation is kept under a name that rollback.sh finds.
        version=$(/opt/coordinator/bin/python -c "import coordinator; print(coordinator.__version__)") ||
            version=unknown
        [ ! -f $unit ] || cp $unit /opt/coordinator
        mv -T /opt/coordinator "/opt/coordinator-$version-0"
        echo "moved /opt/coordinator to /opt/coordinator-$version-0: restart what runs from it now" >&2
    fi
    install -D -m 644 coordinator.service $unit
    ln -sfT "$release" /opt/coordinator
    ln -sf /opt/coordinator/bin/coordinator /opt/coordinator/bin/coordctl /usr/local/bin/
    systemctl daemon-reload'

prepared=()
# rollback.sh must not find an installation that was never selected.
discard() {
    for host in ${prepared[@]+"${prepared[@]}"}; do
        deploy/systemd/on_member "$host" "rm -r $release" </dev/null || true
    done
}
trap discard EXIT
for host in "$@"; do
    if ! tar -cf - requirements.lock -C dist "$wheel" -C ../deploy/systemd coordinator.{service,sysusers} |
        deploy/systemd/on_member "$host" "$variables $prepare"; then
        echo "$host: NOT installed; no machine was switched" >&2
        exit 1
    fi
    prepared+=("$host")
done

for host in "$@"; do
    prepared=("${prepared[@]:1}")
    if ! deploy/systemd/on_member "$host" "$variables $switch" </dev/null; then
        echo "$host: NOT installed" >&2
        exit 1
    fi
    echo "$host: installed $wheel in $release"
done
