"""Which settings apply to which engine, and where engine passwords come from."""

from pathlib import Path

import pytest

from coordinator.config import ConfigError, resolve
from coordinator.config.engines import SMALLER

POSTGRES = {"engine": "postgres", "postgres-url": "postgresql://db/shop"}


def problems(flags: dict[str, str], environment: dict[str, str] | None = None) -> list[str]:
    """Give what is wrong with settings."""
    with pytest.raises(ConfigError) as caught:
        resolve(flags, environment or {})
    return caught.value.problems


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ({"etcd-endpoints": "http://127.0.0.1:1"}, "applies only to --engine etcd, not raft"),
        (POSTGRES | {"etcd-prefix": "shop/"}, "applies only to --engine etcd, not postgres"),
        (POSTGRES | {"max-learners": "2"}, "applies only to --engine raft"),
        (
            POSTGRES | {"initial-cluster": "default=http://127.0.0.1:2380"},
            "applies only to --engine raft",
        ),
    ],
)
def test_flags_of_another_engine_are_refused_by_name(flags: dict[str, str], text: str) -> None:
    """A setting that would have no effect is rejected, with its name and its source."""
    (problem,) = problems(flags)
    assert problem.startswith(f"--{list(flags)[-1]} (flag)")
    assert text in problem


def test_a_flag_of_another_engine_may_repeat_its_default() -> None:
    """A flag of another engine may repeat its default, as generated files do."""
    config = resolve(POSTGRES | {"max-learners": "1"}, {"COORDINATOR_ETCD_PREFIX": "coordinator/"})
    assert config.engine == "postgres"


def test_shared_log_engines_have_smaller_default_limits() -> None:
    """Quota and requests are smaller by default where another system keeps the log."""
    own, shared = resolve({}, {}), resolve(POSTGRES, {})
    for name, size in SMALLER.items():
        assert getattr(shared, name) == size < getattr(own, name)
    given = resolve(POSTGRES | {"quota-backend-bytes": "1GiB"}, {})
    assert given.quota_backend_bytes == 1 << 30
    (problem,) = problems(POSTGRES | {"max-request-bytes": "2MiB"})
    assert problem.startswith("--max-request-bytes 2097152: must be at most")


def test_passwords_come_from_the_environment(tmp_path: Path) -> None:
    """Passwords come from a variable, or from the file that it names, and are never shown."""
    (tmp_path / "password").write_text("planted-a\n")
    environment = {
        "COORDINATOR_ETCD_PASSWORD_FILE": str(tmp_path / "password"),
        "COORDINATOR_POSTGRES_PASSWORD": "planted-b",
    }
    config = resolve({}, environment)
    assert (config.etcd_password, config.postgres_password) == ("planted-a", "planted-b")
    assert "planted" not in repr(config)
    (problem,) = problems({}, {"COORDINATOR_ETCD_PASSWORD_FILE": str(tmp_path / "gone")})
    assert "COORDINATOR_ETCD_PASSWORD_FILE" in problem
