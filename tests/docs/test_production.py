"""The production page, and those of its recipes that the rehearsal does not run."""

import re
import shutil
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator_sdk import TLS, ConnectFailed, Password
from coordinator_sdk.sync import Client
from tests.docs.blocks import blocks
from tests.drill.production.machines import Site, open_site
from tests.support.waiting import block_until


def test_the_settings_require_a_login_and_fit_the_unit(repository: Path) -> None:
    settings = tomllib.loads((repository / "deploy/coordinator.toml").read_text())
    assert settings["require-auth"] is True
    unit = (repository / "deploy/systemd/coordinator.service").read_text()
    flags = dict(re.findall(r" --([\w-]+) (\S+)", unit))
    assert Path(settings["backup-dir"]).parent == Path(flags["data-dir"]).parent
    assert not flags.keys() & settings.keys(), "the unit overrides a line of the file"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """Today's release, with the settings as they are shipped."""
    with open_site(tmp_path_factory.mktemp("site"), machines=4) as site:
        site.recipe("production", "setup")
        site.await_voters()
        yield site


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(1200)
class TestRecipes:
    def test_members_get_no_key_of_an_authority_or_client(self, site: Site) -> None:
        keys = list((site.folder / site.hosts[0] / "etc").rglob("*-key.pem"))
        assert {key.name for key in keys} == {"server-key.pem", "peer-key.pem"}
        assert {key.stat().st_mode & 0o777 for key in keys} == {0o640}

    def test_an_application_connects(self, site: Site, repository: Path) -> None:
        files = blocks(repository / "docs/operating/production.md")
        site.recipe("production", "user")
        printed = site.shell(files["environment.sh"] + "python -", files["orders.py"])
        assert "stock updated" in printed

    def test_a_backup_is_saved_and_verified(self, site: Site) -> None:
        site.shell("until coordctl snapshot last; do :; done")  # The first scheduled backup.
        site.recipe("production", "backup")
        assert (site.checkout / "backup.db").exists()

    def test_a_revoked_client_is_rejected_after_renewal(self, site: Site, tmp_path: Path) -> None:
        site.shell("coordctl certs client alice; coordctl user add alice --no-password")
        ca, cert, key = (shutil.copy(file, tmp_path) for file in site.certificate("alice"))

        def is_admitted() -> bool:
            try:
                with Client(*site.urls, tls=TLS(ca, cert, key)):
                    return True
            except ConnectFailed:
                return False

        assert is_admitted()
        site.recipe("security", "revoke")
        site.recipe("security", "renew")
        block_until("the rejection", lambda: not is_admitted())
        block_until("the reason", lambda: "CN=alice is revoked" in str(site.log_ends()))

    def test_the_root_password_is_reset(self, site: Site) -> None:
        site.recipe("security", "reset", typed="a new password\n" * 2)
        with site.client(auth=Password("root", "a new password")) as root:
            assert root.auth.token()

    def test_a_survivor_keeps_its_name_data_and_tls_and_gets_a_peer(self, site: Site) -> None:
        site.shell("coordctl --endpoints https://10.0.0.1:2379 put kept yes")
        site.recipe("cluster", "retire")
        site.machines[site.hosts[1]].cut_power()
        site.recipe("backups", "recover")
        site.await_voters()
        site.recipe("security", "renew")  # The settings of a sole member must be valid too.
        site.shell("on_members systemctl restart coordinator")
        site.recipe("cluster", "add")
        site.await_voters()
        site.shell("on_members systemctl restart coordinator")  # This must not force again.
        site.await_voters()
        assert site.shell("coordctl get kept").split() == ["kept", "yes"]
