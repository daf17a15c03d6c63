#!/bin/sh
# Runs a command under a Mac's conditions: `enter.sh FOLDER SITECUSTOMIZE COMMAND...`.
# machine.py prepares the folder, and starts this script as root in new mount and PID namespaces.
set -eu

[ $$ = 1 ] || { echo "enter.sh must run in namespaces of its own" >&2 && exit 2; }
folder=$1
# Unlike PYTHONPATH, this also reaches pip's builds, and programs with an environment of their own.
mount --bind "$(dirname "$0")/interpreter.py" "$2"
shift 2

# Only a new network namespace has a loopback interface that is down.
if [ -z "$(ip link show lo up)" ]; then
    ip link set lo up
    ip address delete 127.0.0.1/8 dev lo
    ip address add 127.0.0.1/32 dev lo
    # Without /proc, free_port assumes the ephemeral ports of RFC 6335, which macOS uses.
    echo "49152 65535" >/proc/sys/net/ipv4/ip_local_port_range
fi

# /dev/fd, ps and psutil work on a Mac, so they get a process table at another path.
# glibc keeps its semaphores in /dev/shm, which therefore stays.
dev=$folder/dev
mount -t tmpfs -o mode=755 none "$dev"
cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/tty /dev/ptmx "$dev"
mkdir -m 1777 "$dev/pts" "$dev/shm" "$dev/processes"
mount -t devpts none "$dev/pts"
mount -t proc none "$dev/processes"
ln -s processes/self/fd "$dev/fd"
ln -s fd/0 "$dev/stdin"
ln -s fd/1 "$dev/stdout"
ln -s fd/2 "$dev/stderr"
mount --rbind "$dev" /dev
mount -t tmpfs -o ro none /sys
mount -t tmpfs -o ro none /proc

# As on a Mac, a process may raise this limit.
ulimit -S -n 256
# This shell remains process 1, and reaps orphans.
setpriv --reuid nobody --regid nogroup --clear-groups "$@"
exit
