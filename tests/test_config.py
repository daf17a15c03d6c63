"""Settings: where values come from, what they mean, which are refused."""

from __future__ import annotations

import dataclasses
import re
from pathlib import Path

import pytest

from coordinator.cli.server.etcd_file import read_file
from coordinator.config import (
    Config,
    ConfigError,
    auth_rules,
    display_value,
    parse_url,
    resolve,
    rules,
    setting_fields,
)
from coordinator.config.values import DnsZone, dns_zone, duration_ms, size_bytes


def problems(**flags: str) -> list[str]:
    """Resolve flags that are wrong; give every problem."""
    with pytest.raises(ConfigError) as caught:
        resolve({flag.replace("_", "-"): text for flag, text in flags.items()}, {})
    return caught.value.problems


def test_defaults_are_valid() -> None:
    """Without any setting the member is on loopback, with etcd's defaults."""
    config = resolve({}, {})
    assert rules.problems(config) == []
    assert config.listen_client_urls == config.advertise_client_urls == ("http://127.0.0.1:2379",)
    assert (config.heartbeat_interval, config.election_timeout) == (100, 1000)
    assert config.data_dir == "default.coordinator"
    assert config.quota_backend_bytes == 2 << 30
    assert config.auto_compaction_age_ms == 3_600_000
    assert set(config.origins.values()) == {"default"}


def test_flags_override_environment_file_and_default(tmp_path: Path) -> None:
    """The command line wins over the environment, that over the file, that over the default."""
    file = tmp_path / "c.toml"
    file.write_text('name = "file"\nmax-txn-ops = 5\nheartbeat_interval = "200ms"\n')
    config = resolve(
        {"name": "flag", "config-file": str(file)},
        {"COORDINATOR_NAME": "environment", "COORDINATOR_MAX_TXN_OPS": "6"},
    )
    assert (config.name, config.max_txn_ops, config.heartbeat_interval) == ("flag", 6, 200)
    assert config.origins["name"] == "flag"
    assert config.origins["max_txn_ops"] == "environment COORDINATOR_MAX_TXN_OPS"
    assert config.origins["heartbeat_interval"] == f"file {file}"
    assert config.origins["log_level"] == "default"
    named = resolve({}, {"COORDINATOR_CONFIG_FILE": str(file)})
    assert named.name == "file"


def test_the_config_file_is_toml(tmp_path: Path) -> None:
    """Lists, numbers and switches of TOML are understood."""
    file = tmp_path / "c.toml"
    file.write_text(
        'listen-client-urls = ["http://127.0.0.1:1", "http://[::1]:2"]\ninsecure-open = true\n'
        "quota-backend-bytes = 1073741824\n"
    )
    config = resolve({"config-file": str(file)}, {})
    assert config.listen_client_urls == ("http://127.0.0.1:1", "http://[::1]:2")
    assert config.insecure_open is True
    assert config.quota_backend_bytes == 1 << 30


def test_an_invalid_config_file_is_rejected(tmp_path: Path) -> None:
    """A file that is missing, is not TOML, or has unknown settings is rejected; similar names are
    suggested."""
    assert "No such file" in problems(config_file=str(tmp_path / "none"))[0]
    file = tmp_path / "c.toml"
    file.write_text("= 1")
    assert problems(config_file=str(file))[0].startswith(f"--config-file {file}: ")
    file.write_text("snapshot-cuont = 1\nname = {}\n")
    found = problems(config_file=str(file))
    assert "snapshot-cuont is not a known setting; did you mean snapshot-count?" in found[0]
    assert "name: must be a string" in found[1]


@pytest.mark.medium
def test_every_setting_has_all_its_sources() -> None:
    """Every setting is read from flag and environment, and has help."""
    for flag, one in setting_fields().items():
        assert one.metadata["help"], flag
        text = display_value(Config(), flag)
        if one.metadata["is_secret"]:
            assert text == "***"
            continue
        assert resolve({flag: text}, {}).origins[one.name] == "flag"
        variable = "COORDINATOR_" + one.name.upper()
        origin = f"environment {variable}" if text else "default"
        assert resolve({}, {variable: text}).origins[one.name] == origin


def test_empty_values_count_as_unset(tmp_path: Path) -> None:
    """An empty variable or an empty value in the file is not rejected, and overrides nothing."""
    variables = {"COORDINATOR_" + one.name.upper(): "" for one in setting_fields().values()}
    assert resolve({}, variables) == resolve({}, {}) == resolve({}, dict.fromkeys(variables, " "))
    file = tmp_path / "c.toml"
    members = "a=http://127.0.0.1:2380,b=http://127.0.0.1:2381"
    file.write_text(f'name = "a"\ninitial-cluster = "{members}"\nlog-level = ""\n')
    for flags in ({}, {"initial-cluster": "", "name": ""}):
        config = resolve({"config-file": str(file), **flags}, variables)
        assert (config.name, config.initial_cluster, config.log_level) == ("a", members, "info")
        assert config.origins["initial_cluster"] == f"file {file}"


def test_an_empty_switch_or_number_flag_is_rejected() -> None:
    """A switch or number whose flag has an empty value is rejected, not ignored."""
    assert "true or false" in problems(require_auth="")[0]
    assert "whole number" in problems(max_leases="")[0]


def test_the_config_file_may_be_saved_by_notepad(tmp_path: Path) -> None:
    """The settings file may have a byte order mark and CRLF line ends."""
    file = tmp_path / "c.toml"
    file.write_bytes('# größer\r\nname = "a"\r\n'.encode("utf-8-sig"))
    assert resolve({"config-file": str(file)}, {}).name == "a"


def test_etcds_config_file_keeps_a_leading_zero(tmp_path: Path) -> None:
    """YAML would read the name as an octal number."""
    file = tmp_path / "etcd.yaml"
    file.write_bytes(b"name: 01234\n")
    assert read_file(str(file)) == {"name": "01234"}


def test_values_are_parsed_leniently(tmp_path: Path) -> None:
    """Letter case, a decimal point in a whole number, and a newline after a variable do not
    matter."""
    file = tmp_path / "c.toml"
    file.write_text('election-timeout = 1500.0\nquota-backend-bytes = "1gib"\n')
    environment = {"COORDINATOR_LOG_LEVEL": "INFO\r", "COORDINATOR_TLS_MIN_VERSION": "tls1.3"}
    config = resolve({"config-file": str(file), "header-timeout": "5S"}, environment)
    assert (config.election_timeout, config.quota_backend_bytes) == (1500, 1 << 30)
    assert (config.log_level, config.tls_min_version) == ("info", "TLS1.3")
    assert config.header_timeout == 5000
    retention = resolve({"auto-compaction-retention": "1d"}, {})
    assert retention.auto_compaction_age_ms == 86_400_000
    found = problems(auto_compaction_retention="soon")[0]
    assert "a number of hours" in found


@pytest.mark.parametrize(
    ("text", "value"),
    [("100", 100), ("100ms", 100), ("1.5s", 1500), ("5m", 300_000), ("1h30m", 5_400_000)],
)
def test_durations_are_parsed(text: str, value: int) -> None:
    """A duration is a bare number of milliseconds, or has units."""
    assert duration_ms(text) == value


@pytest.mark.parametrize("text", ["", "-1", "1x", "s", "1e3", "1 s", "NaN", "9" * 16, "١"])
def test_invalid_durations_are_rejected(text: str) -> None:
    """Text that is not a duration is rejected."""
    with pytest.raises(ValueError, match="duration"):
        duration_ms(text)


@pytest.mark.parametrize(
    ("text", "value"), [("0", 0), ("512", 512), ("512MiB", 512 << 20), ("2 GiB", 2 << 30)]
)
def test_sizes_are_parsed(text: str, value: int) -> None:
    """A size is a bare number of bytes, or has a binary unit."""
    assert size_bytes(text) == value


@pytest.mark.parametrize("text", ["", "-1", "1.5GiB", "1GB", "1e9"])
def test_invalid_sizes_are_rejected(text: str) -> None:
    """Text that is not a size is rejected."""
    with pytest.raises(ValueError, match="size"):
        size_bytes(text)


WRONG = [
    ("name", "", "1 to 63"),
    ("name", "../x", "1 to 63"),
    ("listen-client-urls", "", "at least one"),
    ("listen-client-urls", "127.0.0.1:2379", "expected http"),
    ("listen-client-urls", "http://127.0.0.1", "expected http"),
    ("listen-client-urls", "http://127.0.0.1:99999", "expected http"),
    ("listen-client-urls", "http://u:p@127.0.0.1:1", "without a path, user"),
    ("listen-client-urls", "http://127.0.0.1:1/x", "without a path"),
    ("listen-client-urls", "ftp://127.0.0.1:1", "expected http"),
    ("listen-client-urls", "http://db.example:1", "IP address"),
    ("listen-client-urls", "https://127.0.0.1:1", "https needs --cert-file"),
    ("heartbeat-interval", "1", "from 10 ms"),
    ("heartbeat-interval", "abc", "duration"),
    ("election-timeout", "400", "at least 5 heartbeat"),
    ("election-timeout", "60s", "at most 50 s"),
    ("snapshot-count", "-1", "whole number"),
    ("snapshot-count", "5", "from 100"),
    ("quota-backend-bytes", "5", "from 1048576"),
    ("auto-compaction-mode", "never", "one of periodic, revision"),
    ("auto-compaction-retention", "soon", "duration"),
    ("max-txn-ops", "0", "from 1"),
    ("max-request-bytes", "1TiB", "from 4096"),
    ("log-level", "loud", "one of debug"),
    ("insecure-open", "maybe", "true or false"),
    ("silence-timeout", "15s", "two ping intervals"),
    ("cert-file", "/nowhere.pem", "no such file"),
    ("client-cert-auth", "true", "needs --trusted-ca-file"),
    ("initial-cluster-state", "old", "one of new, existing"),
    ("initial-advertise-peer-urls", "10.0.0.1:2380", "expected http"),
    ("listen-peer-urls", "https://127.0.0.1:1", "https needs --peer-cert-file"),
    ("initial-advertise-peer-urls", "https://10.0.0.1:1", "https needs --peer-cert-file"),
    ("peer-cert-file", "/nowhere.pem", "no such file"),
    ("peer-cert-file", "/nowhere.pem", "must be set together"),
    ("max-learners", "0", "from 1 to 100"),
    ("probe-networks", "10.0.0.1/8", "a network such as 10.0.0.0/8"),
    ("strict-reconfig-check", "perhaps", "true or false"),
]


@pytest.mark.parametrize(("flag", "text", "rule"), WRONG)
def test_invalid_values_are_rejected_with_flag_and_rule(flag: str, text: str, rule: str) -> None:
    """A wrong value is refused; the problem names the flag and the rule."""
    found = problems(**{flag: text})
    assert any(f"--{flag}" in one and rule in one for one in found), found


def test_all_problems_are_reported_at_once() -> None:
    """Every problem is reported, not only the first."""
    found = problems(name="", heartbeat_interval="x", max_txn_ops="0", log_level="loud")
    assert len(found) == 4


def test_retention_counts_revisions_in_revision_mode() -> None:
    """In revision mode the retention is a number of revisions; 0 keeps all."""
    config = resolve({"auto-compaction-mode": "revision", "auto-compaction-retention": "1000"}, {})
    assert (config.auto_compaction_revisions, config.auto_compaction_age_ms) == (1000, 0)
    hours = resolve({"auto-compaction-retention": "2"}, {})
    assert (hours.auto_compaction_age_ms, hours.auto_compaction_revisions) == (7_200_000, 0)
    assert resolve({"auto-compaction-retention": "0"}, {}).auto_compaction_age_ms == 0
    assert "1h" in problems(auto_compaction_mode="revision")[0]


@pytest.mark.parametrize("url", ["http://0.0.0.0:1", "http://192.0.2.1:1", "http://[::]:1"])
def test_a_public_address_needs_an_access_setting(url: str) -> None:
    """A non-loopback client address needs an access setting; the error lists the ways out."""
    (found,) = problems(listen_client_urls=f"http://127.0.0.1:2,{url}")
    for way in ("127.0.0.1", "--require-auth", "--client-cert-auth", "--insecure-open"):
        assert way in found
    assert resolve({"listen-client-urls": url, "insecure-open": "true"}, {}).insecure_open
    assert resolve({"listen-client-urls": url, "require-auth": "true"}, {}).require_auth


def test_an_invalid_listen_url_is_not_also_blamed_on_the_advertised_one() -> None:
    (found,) = problems(listen_client_urls="127.0.0.1:2379")
    assert found.startswith("--listen-client-urls")
    (found,) = problems(advertise_client_urls="db.example:2379")
    assert found.startswith("--advertise-client-urls")


def test_a_yaml_file_is_rejected_with_the_expected_format(tmp_path: Path) -> None:
    (tmp_path / "c.yaml").write_text("name: m1\n")
    assert "must be TOML" in problems(config_file=str(tmp_path / "c.yaml"))[0]


def test_insecure_settings_warn_at_every_start() -> None:
    """Open or unencrypted addresses cause a warning; safe ones do not."""
    far = {"listen-client-urls": "http://10.0.0.1:1"}
    assert auth_rules.warnings(resolve({}, {})) == []
    (warning,) = auth_rules.warnings(resolve({**far, "insecure-open": "true"}, {}))
    assert "can read and change everything" in warning
    (warning,) = auth_rules.warnings(resolve({**far, "require-auth": "true"}, {}))
    assert "sent unencrypted" in warning
    peers = {"listen-peer-urls": "http://10.0.0.1:1", "insecure-open": "true"}
    (warning,) = auth_rules.warnings(resolve(peers, {}))
    assert "impersonate a member" in warning


def test_a_wildcard_listener_warns_without_an_advertised_url() -> None:
    """A member that listens on all interfaces warns until it advertises an address of its own."""
    for everywhere in ("http://0.0.0.0:1", "http://[::]:1"):
        flags = {"listen-client-urls": everywhere, "require-auth": "true"}
        assert "--advertise-client-urls" in rules.warnings(resolve(flags, {}))[-1]
        flags["advertise-client-urls"] = "http://db.example:1"
        assert "--advertise-client-urls" not in "".join(rules.warnings(resolve(flags, {})))


@pytest.mark.parametrize(
    ("flag", "useless", "useful"),
    [
        ("allowed-hosts", "db.*,*db.example", "*,*.db.example,db.example:1"),
        ("allowed-origins", "db.example,*.example", "*,https://db.example,null"),
        ("allowed-origins", "https://db.example/a.html,https://*.example", "https://db.example/"),
    ],
)
def test_a_host_or_origin_that_cannot_match_warns(flag: str, useless: str, useful: str) -> None:
    """A name or origin that no request can have causes a warning that shows how to write it."""
    first, second = rules.warnings(resolve({flag: useless}, {}))
    for value, text in zip(useless.split(","), (first, second), strict=True):
        assert text.startswith(f"--{flag} {value}: ")
    assert rules.warnings(resolve({flag: useful}, {})) == []


def test_a_public_peer_url_needs_tls_or_an_opt_out(tmp_path: Path) -> None:
    """A peer URL that other machines reach needs TLS, or must be explicitly declared open."""
    url = "http://10.0.0.1:2380"
    (found,) = problems(listen_peer_urls=url)
    for way in ("--peer-cert-file", "--insecure-open"):
        assert way in found
    assert resolve({"listen-peer-urls": url, "insecure-open": "true"}, {}).insecure_open
    file = tmp_path / "a.pem"
    file.write_text("x")
    flags = {f"peer-{name}-file": str(file) for name in ("cert", "key", "trusted-ca")}
    secure = {**flags, "listen-peer-urls": "https://10.0.0.1:2380"}
    assert resolve(secure, {}).listen_peer_urls == ("https://10.0.0.1:2380",)


def test_client_certificates_allow_a_public_https_address(tmp_path: Path) -> None:
    """With client certificates an https address may be public, but not an http one."""
    file = tmp_path / "a.pem"
    file.write_text("x")
    flags = {"cert-file": str(file), "key-file": str(file), "trusted-ca-file": str(file)}
    flags["client-cert-auth"] = "true"
    assert resolve({**flags, "listen-client-urls": "https://0.0.0.0:1"}, {}).client_cert_auth
    with pytest.raises(ConfigError):
        resolve({**flags, "listen-client-urls": "http://0.0.0.0:1"}, {})


@pytest.mark.parametrize(
    ("host", "is_loopback"),
    [("127.0.0.1", True), ("127.9.9.9", True), ("[::1]", True), ("localhost", True)]
    + [("0.0.0.0", False), ("10.0.0.1", False), ("[::]", False)],
)
def test_loopback_addresses_are_recognized(host: str, is_loopback: bool) -> None:
    """Loopback addresses are distinguished from others."""
    assert parse_url(f"http://{host}:1").is_loopback is is_loopback


def test_the_configuration_is_frozen() -> None:
    """The configuration is frozen."""
    with pytest.raises(dataclasses.FrozenInstanceError):
        Config().name = "x"  # type: ignore[misc]


def test_secrets_are_hidden() -> None:
    """Secrets appear neither in the repr nor in the printed settings."""
    config = resolve({"initial-cluster-token": "planted"}, {})
    assert config.initial_cluster_token == "planted"
    assert "planted" not in repr(config)
    assert display_value(config, "initial-cluster-token") == "***"


def test_dns_zones_are_parsed_and_may_not_nest() -> None:
    """A zone is a domain with an optional namespace; none may lie inside another."""
    config = resolve({"dns-zones": "Svc.Example., dev.example=staging"}, {})
    assert [dns_zone(text) for text in config.dns_zones] == [
        DnsZone("svc.example", "default"),
        DnsZone("dev.example", "staging"),
    ]
    for text in ("a b", "=staging", "a..b", "-a", "*.example"):
        assert "--dns-zones" in problems(dns_zones=text)[0]
    (found,) = problems(dns_zones="svc.example,orders.svc.example")
    assert "overlaps with svc.example" in found


def test_an_overridden_line_of_the_file_causes_a_warning(tmp_path: Path) -> None:
    """The warning names both values, but no secret. An equal or empty value causes none."""
    file = tmp_path / "c.toml"
    file.write_text("""
        data-dir = "/encrypted"
        max-txn-ops = "many"
        initial-cluster-token = "secret-1"
        advertise-client-urls = ["http://me:secret-2@a:1"]
        election-timeout = "1s"
        backup-retention = ""
        name = "kept"
    """)
    flags = {
        "config-file": str(file),
        "data-dir": "plain",
        "initial-cluster-token": "secret-3",
        "advertise-client-urls": "http://a:1",
        "election-timeout": "1000",
        "backup-retention": "3",
        "name": "",
    }
    config = resolve(flags, {"COORDINATOR_MAX_TXN_OPS": "7"})
    warnings = {text.split()[0]: text for text in rules.warnings(config) if str(file) in text}
    assert len(warnings) == 4
    assert {"/encrypted", "--data-dir", "plain"} <= set(warnings["data-dir"].split())
    assert {"many", "COORDINATOR_MAX_TXN_OPS", "7"} <= set(warnings["max-txn-ops"].split())
    assert "secret-" not in warnings["initial-cluster-token"] + warnings["advertise-client-urls"]


@pytest.mark.parametrize(
    "name", ["BACKUP_DIRECTORY", "DATADIR", "DATA_DIRECTORY", "REQUIRE_AUTHENTICATION", "data_dir"]
)
def test_a_misspelled_variable_is_refused(name: str) -> None:
    """Unless it is empty, which counts as unset."""
    with pytest.raises(ConfigError, match=f"COORDINATOR_{name}"):
        resolve({}, {f"COORDINATOR_{name}": "1"})
    assert resolve({}, {f"COORDINATOR_{name}": ""}) == resolve({}, {})


def test_the_variables_of_other_programs_stop_no_member(repository: Path) -> None:
    """Kubernetes sets several for each Service, and the SDK has its own."""
    names = {"NAMESPACE", "API_KEY_FILE", "TOKEN_FILE", "ROOT_PASSWORD_FILE", "ADDRESS", "VERSION"}
    names |= {"CA_FILE", "ENDPOINT", "ROOT_TOKEN", "TIMEOUT", "CLIENT_URL", "CLIENT_CERT"}
    for path in (repository / "sdk/coordinator_sdk").glob("**/*.py"):
        names.update(re.findall(r'"COORDINATOR_(\w+)"', path.read_text()))
    for service in ("", "PEERS_", "DATA_", "BACKUP_DIR_", "LISTEN_METRICS_", "INITIAL_CLUSTER_"):
        for ending in ("SERVICE_HOST", "SERVICE_PORT_CLIENT", "PORT", "PORT_2379_TCP_ADDR"):
            names.add(service + ending)
    assert resolve({}, {f"COORDINATOR_{name}": "1" for name in names}) == resolve({}, {})


def test_a_variable_does_not_divert_new_data_from_the_files_directory(tmp_path: Path) -> None:
    """A flag may do that, and a member that already has its data there keeps starting."""
    file, volume, image = tmp_path / "c.toml", tmp_path / "volume", tmp_path / "image"
    file.write_text(f'data-dir = "{volume}"')
    flags, environment = {"config-file": str(file)}, {"COORDINATOR_DATA_DIR": str(image)}
    with pytest.raises(ConfigError, match="COORDINATOR_DATA_DIR"):
        resolve(flags, environment)
    assert resolve(flags, {"COORDINATOR_DATA_DIR": f"{volume}/"})
    assert resolve(flags | {"data-dir": str(image)}, environment).data_dir == str(image)
    image.mkdir()
    (image / "state.db").touch()
    assert resolve(flags, environment).data_dir == str(image)


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("backup-interval", "3600"),
        ("backup-interval", "1M"),
        ("backup-retention", "6M"),
        ("backup-retention", "1y6M"),
        ("backup-retention", "6m"),
        ("auto-compaction-retention", "1M"),
    ],
)
def test_a_duration_that_could_be_misread_is_refused(flag: str, text: str) -> None:
    with pytest.raises(ConfigError, match=f"--{flag}"):
        resolve({flag: text}, {})


def test_a_duration_with_one_meaning_is_accepted() -> None:
    flags = {"backup-interval": "1H30M", "backup-retention": "14D", "election-timeout": "900MS"}
    config = resolve(flags, {})
    assert (config.backup_interval, config.backup_age_ms) == (90 * 60_000, 14 * 86_400_000)
    assert config.election_timeout == 900
    assert resolve({"backup-interval": "1m", "backup-retention": "6m"}, {}).backup_age_ms == 360_000
