"""The scripts of deploy/systemd with real sshd, sudo, users and pip; only systemctl is imitated.

The machine is a mount namespace, with private versions of the directories that the scripts change.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.utils import canonicalize_name

from tests.deploy.programs import program
from tests.deploy.sshd import sshd
from tests.drill.production.machines import Site, write_program
from tests.shape.source import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(900)]

BOOT = """
cp -a /etc etc
mount --bind etc /etc
for path in /opt /run /var/lib /var/log /usr/local/bin /usr/libexec; do
    mount -t tmpfs -o mode=755 tmpfs $path
done
mkdir /run/sshd /opt/python
# The installer refuses an interpreter in a home directory, where this one may be.
mount --bind "$PYTHON_HOME" /opt/python
echo /opt/python/lib > /etc/ld.so.conf.d/python.conf
/sbin/ldconfig -X
id sshd || useradd --system sshd
useradd --password '*' --home-dir /run deployer
install -m 644 user.pub /run
cat hosts >> /etc/hosts
ln -s /bin/true /usr/local/bin/systemctl
cp -r "$SUDO/libraries" /usr/libexec/sudo
cp "$SUDO/usr/libexec/sudo/sudoers.so" /usr/libexec/sudo
install -m 4755 "$SUDO/usr/bin/sudo" /usr/local/bin
printf '%s required pam_permit.so\\n' auth account session > /etc/pam.d/sudo
PIP_NO_CACHE_DIR=1 env | grep -E '^(PIP|SSL)_' > /run/pip.env
cat > /etc/sudoers <<END
Defaults !fqdn, env_file=/run/pip.env
deployer ALL=(ALL) NOPASSWD: ALL
END
exec "$@"
"""
SERVE = """
cd /var/lib/coordinator
for host in one.test two.test; do
    timeout 200 coordinator serve --config-file $host.toml --data-dir $host </dev/null &
    members="$members $!"
done
trap 'kill $members; wait' EXIT
coordctl --cacert /etc/coordinator/ca.pem --cert root.pem --key root-key.pem \\
    --endpoints "$1" --dial-timeout 90s --command-timeout 90s member list
"""


@pytest.fixture
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    if os.geteuid():
        pytest.skip("mounts need root")
    sudo = program(ROOT, "sudo/usr/bin/sudo", "make compat-applications NAMES=sudo").parents[2]
    site, folder = Site(tmp_path_factory.mktemp("site")), tmp_path_factory.mktemp("sshd")
    site.user, site.hosts = "deployer", ["one.test", "two.test"]
    (folder / "hosts").write_text("\n{} one.test\n{} two.test\n".format(*site.machines))
    launcher = ["env", f"SUDO={sudo}", f"PYTHON_HOME={sys.base_prefix}"]
    launcher += ["unshare", "--mount", "sh", "-ec", BOOT, "boot"]
    with sshd(folder, launcher, "PermitRootLogin no", "AuthorizedKeysFile /run/user.pub") as ssh:
        write_program(site.folder / "bin/ssh", f'exec {ssh} "$@"')
        yield site


def test_a_user_with_sudo_installs_the_locked_packages_for_named_hosts(site: Site) -> None:
    python = f"/opt/python/bin/{Path(sys.executable).resolve().name}"
    site.shell(f"make dist; DEPLOY_PYTHON={python} deploy/systemd/install.sh one.test")
    listing = site.shell("on_member one.test /opt/coordinator/bin/pip list --format=json 2>errors")
    installed = {(canonicalize_name(each["name"]), each["version"]) for each in json.loads(listing)}
    locked = re.findall(r"^(\S+)==(\S+)", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    unlocked = {str(name) for name, _ in installed.difference(locked)}
    assert unlocked - {"pip", "setuptools"} == {"coordinator-server"}

    # Both members share the machine, so neither gets the loopback URL.
    site.shell("""
        sed -i 's|, "http://127[^"]*"||; /^require-auth/d' deploy/coordinator.toml
        coordctl certs --host one.test --host two.test --client root
        tar -cf - -C certs root.pem root-key.pem | on_member one.test tar -xC /var/lib/coordinator
        for host in $HOSTS; do
            HOSTS=$host deploy/systemd/configure.sh
            on_member $host cp /etc/coordinator/coordinator.toml /var/lib/coordinator/$host.toml
        done""")
    owner = site.shell("on_member one.test stat -c %U:%G:%a /etc/coordinator/peer-key.pem")
    assert owner.strip() == "root:coordinator:640"
    members = site.shell("on_member one.test sh -s $COORDCTL_ENDPOINTS", typed=SERVE)
    assert re.search(r"started, \w+\.test, https://\w+\.test:", members), members
