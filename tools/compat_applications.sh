#!/bin/sh
# Fetches programs made for etcd or Consul, for `make compat`. They go into FOLDER, so none starts by itself.
#   compat_applications.sh FOLDER [NAME...]     those made for etcd, 1.9 GB, or those that are named
# The agent's tests need: consul consul-node consul-python dig haproxy prometheus-consul traefik
# The tests of deploy/systemd need: sshd
# The tests of Firefox and of OpenID Connect need: geckodriver oidc-provider
# A program that can't be fetched is reported, and the exit status is 1.
set -eu

folder=${1:-.data/compat-clients}
# The packages of conda-forge store their prefix, so it must be absolute.
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)
[ $# = 0 ] || shift
names=${*:-dynamo kubernetes mooncake node patroni rabbitmq seaweedfs tooz traefik}
python=${PYTHON:-python3}
status=0

# One folder for each, rebuilt when its install command changes.
make_one() {
    name=$1
    shift
    if [ -f "$folder/$name/.made" ] && [ "$(cat "$folder/$name/.made")" = "$*" ]; then
        return 0
    fi
    echo "compat-applications: $name"
    rm -rf "${folder:?}/$name"
    if ("$@" >"$folder/$name.log" 2>&1); then
        echo "$*" >"$folder/$name/.made"
        rm "$folder/$name.log"
    else
        rm -rf "${folder:?}/$name"
        echo "compat-applications: $name could not be installed:"
        tail -n 3 "$folder/$name.log"
        status=1
    fi
}

from_conda_forge() {
    micromamba create --yes --prefix "$folder/$name" --override-channels --channel conda-forge "$@"
}

from_pypi() {
    "$python" -m venv "$folder/$name"
    "$folder/$name/bin/python" -m pip install --quiet --disable-pip-version-check "$@"
}

# Its master is linked with the libraries of InfiniBand, but needs no such devices.
with_verbs() {
    from_pypi --no-deps "$@" && mkdir "$folder/$name/libraries" && cd "$folder/$name/libraries" &&
        apt-get download libibverbs1 libnl-3-200 libnl-route-3-200 &&
        for package in *.deb; do dpkg -x "$package" . || return 1; done &&
        find . -name '*.so.*' -exec mv {} . \;
}

from_debian() {
    mkdir "$folder/$name" && cd "$folder/$name" && apt-get download "$@" && mkdir libraries &&
        for package in *.deb; do dpkg -x "$package" . || return 1; done &&
        rm ./*.deb && find usr -name 'lib*.so*' -exec mv {} libraries \;
}

from_npm() {
    npm install --prefix "$folder/$name" --no-audit --no-fund --ignore-scripts "$@"
}

for name in $names; do
    case $name in
    consul) make_one consul from_conda_forge consul=1.7.3 ;;
    consul-node) make_one consul-node from_npm consul@2.0.1 ;;
    consul-python) make_one consul-python from_pypi py-consul==1.8.0 ;;
    dig) make_one dig from_debian bind9-dnsutils bind9-libs libfstrm0 libjemalloc2 libjson-c5 liblmdb0 \
        libmaxminddb0 libprotobuf-c1 libuv1 ;;
    dynamo) make_one dynamo from_pypi ai-dynamo-runtime==1.6.1 ;;
    geckodriver) make_one geckodriver from_conda_forge geckodriver=0.37.1 ;;
    haproxy) make_one haproxy from_debian haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 ;;
    kubernetes) make_one kubernetes from_conda_forge kubernetes-server ;;
    mooncake) make_one mooncake with_verbs mooncake-transfer-engine-non-cuda==0.3.13.post1 ;;
    node) make_one node from_npm etcd3@1.1.2 ;;
    oidc-provider) make_one oidc-provider from_npm oidc-provider@9.16.1 ;;
    patroni) make_one patroni from_pypi "patroni[etcd3]==4.1.5" psycopg2-binary ;;
    # Debian's build, which compat_clients.sh puts into FOLDER/prometheus, has no consul_sd_configs.
    prometheus-consul) make_one prometheus-consul from_conda_forge prometheus ;;
    rabbitmq) make_one rabbitmq from_conda_forge rabbitmq-server ;;
    seaweedfs) make_one seaweedfs from_conda_forge seaweedfs ;;
    sshd) make_one sshd from_debian openssh-server openssh-client libnss-wrapper libuid-wrapper libwrap0 ;;
    tooz) make_one tooz from_pypi 'tooz[etcd3gw,ipc,memcached,redis]==9.1.0' pytest ddt fixtures testtools ;;
    traefik) make_one traefik from_conda_forge traefik ;;
    *) echo "compat-applications: there is no $name" && exit 2 ;;
    esac
done
exit "$status"
