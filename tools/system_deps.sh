#!/bin/sh
# Installs the system packages that a few tests use. Without them those tests skip and say why.
# The arguments select among these packages:
#   chromium-headless-shell, or chromium where there is none: the browser pass of the dashboard
#   chromium     the drill of the dashboard
#   etcd-client  etcdctl, for the compatibility sample
#   nghttp2-client h2load, a load of HTTP/2 for the gRPC port, and the native loads of `make bench-peers`
#   golang-cfssl cfssl and cfssljson, whose certificates must work too
#   curl, jq     the shell scripts of the manual
#   sudo, python3 commands that coordctl runs as another user
#   postgresql   servers for tests; none is started
set -eu

is_installed() {
    case $1 in
    etcd-client) command -v etcdctl ;;
    golang-cfssl) command -v cfssljson ;;
    nghttp2-client) command -v h2load ;;
    postgresql) ls /usr/lib/postgresql/*/bin/initdb ;;
    python3) ls /usr/bin/python3 ;;
    *) command -v "$1" ;;
    esac >/dev/null 2>&1
}

missing=""
for package in ${*:-chromium-headless-shell chromium etcd-client nghttp2-client golang-cfssl curl jq sudo python3 postgresql}; do
    is_installed "$package" || missing="$missing $package"
done

if [ -z "$missing" ]; then
    echo "system-deps: all packages are installed"
    exit 0
fi
if ! command -v apt-get >/dev/null 2>&1; then
    echo "system-deps: no apt-get here; install by hand if you want every test:$missing"
    exit 0
fi
if [ "$(id -u)" = 0 ]; then
    as_root=""
elif command -v sudo >/dev/null 2>&1 && sudo -n true 2>/dev/null; then
    as_root="sudo -n"
else
    echo "system-deps: neither root nor sudo; ask someone who is:  apt-get install$missing"
    exit 0
fi

echo "system-deps: installing$missing"
log=$(mktemp)
trap 'rm -f "$log"' EXIT
$as_root apt-get update >"$log" 2>&1 || echo "system-deps: apt-get update failed, going on with the old lists"
install() {
    $as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y --no-install-recommends "$1" >"$log" 2>&1 </dev/null
}
for package in $missing; do
    # Debian would make a cluster, start it, and take the port.
    if [ "$package" = postgresql ] && install postgresql-common; then
        $as_root sed -i 's/^#*create_main_cluster.*/create_main_cluster = false/' /etc/postgresql-common/createcluster.conf
    fi
    if install "$package"; then
        echo "system-deps: $package installed"
    elif [ "$package" = chromium-headless-shell ] && { command -v chromium >/dev/null 2>&1 || install chromium; }; then
        echo "system-deps: $package could not be installed, chromium does as well"
    else
        echo "system-deps: $package could not be installed; the tests that use it will skip. apt-get said:"
        tail -n 3 "$log"
    fi
done
