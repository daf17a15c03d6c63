#!/bin/sh
# Unpacks QEMU, and the distribution's CPython for arm64 with the server's dependencies, for
# tests/platforms/test_arm64.py. FOLDER/python then runs that Python. Nothing is installed on the
# system, and no binfmt handler is registered.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
folder=${1:-.data/arm64}

fail() {
    echo "arm64: $1" >&2
    exit 1
}

quietly() {
    "$@" >"$folder/install.log" 2>&1 || fail "$1 failed: $(tail -n 5 "$folder/install.log")"
}

# Runs apt-get for one architecture, with its own package lists and as if nothing were installed.
apt_for() {
    architecture=$1
    state=$folder/apt/$architecture
    shift
    mkdir -p "$state/lists/partial" "$state/archives/partial"
    : >"$state/status"
    # Ubuntu serves arm64 from a separate archive.
    if [ "$architecture" = arm64 ] && [ "$ID" = ubuntu ]; then
        echo "deb [signed-by=/usr/share/keyrings/ubuntu-archive-keyring.gpg]" \
            "http://ports.ubuntu.com/ubuntu-ports $VERSION_CODENAME main" >"$state/sources.list"
        set -- -o Dir::Etc::SourceList="$state/sources.list" -o Dir::Etc::SourceParts=- "$@"
    fi
    quietly apt-get -o APT::Architecture="$architecture" -o APT::Architectures="$architecture" \
        -o Dir::State="$state" -o Dir::State::status="$state/status" -o Dir::Cache="$state" \
        -o Debug::NoLocking=1 "$@"
}

# Unpacks packages and their dependencies into a folder that is named after the architecture.
unpack() {
    target=$1
    shift
    [ ! -d "$folder/$target" ] || return 0
    apt_for "$target" update
    apt_for "$target" install --yes --download-only --no-install-recommends "$@"
    for package in "$folder/apt/$target"/archives/*.deb; do
        dpkg --extract "$package" "$folder/apt/$target/unpacked"
    done
    mv "$folder/apt/$target/unpacked" "$folder/$target"
    rm -r "$folder/apt"
}

[ "$(dpkg --print-architecture 2>/dev/null)" = amd64 ] || fail "this needs Debian or Ubuntu on x86-64"
# shellcheck disable=SC1091  # The file belongs to the system.
. /etc/os-release
mkdir -p "$folder"
folder=$(cd "$folder" && pwd)

unpack amd64 qemu-user-static
unpack arm64 python3 libstdc++6
# Newer releases keep the dynamic loader in /usr/lib, but programs look for it in /lib.
[ -e "$folder/arm64/lib" ] || ln -s usr/lib "$folder/arm64/lib"

cat >"$folder/python" <<'END'
#!/bin/sh
folder=$(cd "$(dirname "$0")" && pwd)
export PYTHONHOME="$folder/arm64/usr" PYTHONPATH="${PYTHONPATH:+$PYTHONPATH:}$folder/packages"
exec "$folder/amd64/usr/bin/qemu-aarch64-static" -cpu cortex-a72 -L "$folder/arm64" \
    "$folder/arm64/usr/bin/python3" "$@"
END
chmod +x "$folder/python"
version=$("$folder/python" -c 'import platform; print(platform.python_version())')

rm -rf "$folder/packages"
quietly python3 -m pip install --no-compile --no-deps --require-hashes --only-binary :all: \
    --platform manylinux2014_aarch64 --platform manylinux_2_28_aarch64 --python-version "$version" \
    --target "$folder/packages" --requirement "$root/requirements.lock"
echo "arm64: Python $version under QEMU in $folder"
