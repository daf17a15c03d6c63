"""The production setup on hosts with names, by a user who needs sudo, under a real systemd."""

import json
import re
from pathlib import Path

import pytest
from packaging.utils import canonicalize_name

from tests.deploy.nspawn import ADMINISTRATOR
from tests.drill.production.machines import open_site
from tests.shape.source import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(1200)]

HOSTS = "127.0.0.1 localhost\n10.0.0.1 one.test\n10.0.0.2 two.test\n"
ALIASES = "Host one.test\nHostName 10.0.0.1\nHost two.test\nHostName 10.0.0.2\n"
MEMBERS = """
tar -xf -
coordctl --cacert ca.pem --cert root.pem --key root-key.pem \
    --endpoints https://two.test:2379 member list
"""


def test_a_user_with_sudo_installs_the_locked_packages_for_named_hosts(tmp_path: Path) -> None:
    with open_site(tmp_path, machines=2) as site:
        site.user, site.hosts = ADMINISTRATOR, ["one.test", "two.test"]
        for machine in site.machines.values():
            machine.write("etc/hosts", HOSTS)
        with (site.folder / "ssh_config").open("a") as settings:
            settings.write(ALIASES)
        site.shell("""
            make dist
            coordctl certs --host one.test --host two.test --client root
            deploy/systemd/install.sh $HOSTS
            deploy/systemd/configure.sh
            on_members systemctl enable --now coordinator
            on_member one.test coordctl auth init --generate""")
        first = site.machines["10.0.0.1"]
        listing = first.run("/opt/coordinator/bin/pip list --format=json")
        owner = first.run("stat -c %U:%G:%a /etc/coordinator/peer-key.pem")
        members = site.shell(
            f"tar -cf - -C certs ca.pem root.pem root-key.pem | on_member one.test '{MEMBERS}'"
        )

    installed = {(canonicalize_name(each["name"]), each["version"]) for each in json.loads(listing)}
    locked = re.findall(r"^(\S+)==(\S+)", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    unlocked = {str(name) for name, _ in installed.difference(locked)}
    assert unlocked - {"pip", "setuptools"} == {"coordinator-server"}
    assert owner.strip() == "root:coordinator:640"
    assert len(re.findall(r"started, \w+\.test, https://\w+\.test:", members)) == 2, members
