# Prepares a Bash session for administering a cluster. In the root of the checkout, run:
#   . deploy/systemd/env.sh ADDRESS...
# with the IPv4 addresses or host names of all current members.
if [ $# -eq 0 ]; then
    echo "usage: . deploy/systemd/env.sh ADDRESS..." >&2
    return 2
fi

export HOSTS="" CLUSTER="" COORDCTL_ENDPOINTS=""
for host in "$@"; do
    [[ " $HOSTS " != *" $host "* ]] || continue # A recipe may be repeated after a failure.
    HOSTS+="${HOSTS:+ }$host"
    CLUSTER+="${CLUSTER:+,}$host=https://$host:2380"
    COORDCTL_ENDPOINTS+="${COORDCTL_ENDPOINTS:+,}https://$host:2379"
done
export COORDCTL_CACERT="$PWD/certs/ca.pem"
export COORDCTL_CERT="$PWD/certs/root.pem" COORDCTL_KEY="$PWD/certs/root-key.pem"
export PATH="$PWD/.venv/bin:$PWD/deploy/systemd:$PATH"

# Runs a command on all members at once, because a starting member waits for the others.
on_members() {
    printf '%s\n' $HOSTS | xargs -P 0 -I @HOST@ on_member @HOST@ "$@"
}
