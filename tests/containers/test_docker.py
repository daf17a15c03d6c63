"""The manual's commands for a single container, on Docker."""

import pytest

from tests.containers.judged import judged
from tests.containers.manual import filled
from tests.containers.node import PASSWORD, Node
from tests.deploy.licenses import check_dashboard_licenses, check_manual_licenses
from tools.manual.licenses import LICENSES

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(900)]


def run_command(node: Node, *options: str) -> str:
    """Return the manual's `docker run`, with further options."""
    line = node.section("Docker").command("docker run")
    return line.replace("docker run", " ".join(("docker run", *options)))


def wait_until_healthy(node: Node) -> None:
    """Wait until the only running container passes the image's health check."""
    node.wait("docker ps --quiet --filter health=healthy | grep .")


def test_a_container_serves_and_restarts(docker: Node) -> None:
    """The image is complete and confined; a lock outlasts a stop, a crash and a new container."""
    start = run_command(docker, "--detach --name member --stop-timeout 60")
    docker.run(start)
    wait_until_healthy(docker)

    def page(path: str) -> str:
        docker.run(f"curl --fail --silent --output /tmp/page http://localhost:2379/{path}")
        return docker.path("/tmp/page").read_text(encoding="utf-8")

    assert "<html" in page("").lower()
    assert '<h1 id="locks">' in page("manual/docs/guide/locks.html")
    check_dashboard_licenses(page(LICENSES))
    check_manual_licenses(page(f"manual/{LICENSES}"))
    assert docker.run("docker exec member id -u") == "10001"
    assert "Read-only" in docker.run("docker exec member touch /tmp/new", status=1)

    with judged(docker, ttl=300):  # The only member is down in between.
        docker.run("coordctl doctor")
        docker.run("docker stop member")
        assert docker.run("docker wait member") == "0"
        docker.run("docker start member")
        wait_until_healthy(docker)
        docker.run("docker rm --force member")
        docker.run(start)
        wait_until_healthy(docker)


def test_authentication(docker: Node) -> None:
    """The member needs an access setting, and refuses the host until `auth init` and a login."""
    refusal = docker.run("docker run --rm coordinator", status=2)
    assert "--require-auth" in refusal
    assert "--insecure-open" in refusal

    docker.run("docker network create shop")
    named = "--detach --name member --network shop --env COORDINATOR_ALLOWED_HOSTS=member"
    docker.run(run_command(docker, named).replace("INSECURE_OPEN", "REQUIRE_AUTH"))
    wait_until_healthy(docker)
    assert "coordctl auth init" in docker.run("! coordctl put a 1")
    docker.type(filled(docker.section("Docker").command("auth init"), NAME="member"))
    assert "user name is empty" in docker.run("! coordctl put a 1")
    key = docker.run(f"coordctl --user root:{PASSWORD} api-key create root 2>/dev/null")
    with judged(docker, f"COORDINATOR_API_KEY={key}", ttl=300):
        docker.run("docker restart member")
        wait_until_healthy(docker)
        neighbor = "docker run --rm --network shop --entrypoint coordctl coordinator"
        docker.run(f"{neighbor} --endpoints http://member:2379 --user root:{PASSWORD} put a 1")


def test_tls(docker: Node) -> None:
    """Unreadable certificates get a clear error; with readable ones, the health check passes."""
    docker.run(docker.section("Certificates", "security").command("coordctl certs"))
    client = (
        "COORDINATOR_ENDPOINTS=https://localhost:2379",
        "COORDINATOR_CACERT=/checkout/certs/ca.pem",
    )
    server = (
        "COORDINATOR_LISTEN_CLIENT_URLS=https://[::]:2379",
        "COORDINATOR_CERT_FILE=/checkout/certs/server.pem",
        "COORDINATOR_KEY_FILE=/checkout/certs/server-key.pem",
    )
    variables = [f"--env {setting}" for setting in (*client, *server)]
    start = run_command(docker, "--volume /checkout/certs:/checkout/certs:ro", *variables)
    start = start.replace("http://", "https://")
    refusal = docker.run(f"! {start}")
    assert "server.pem" in refusal
    assert "Traceback" not in refusal

    docker.run("chown --recursive 10001 certs")
    docker.background(start)
    wait_until_healthy(docker)
    with judged(docker, *client):
        docker.run(f"{' '.join(client)} coordctl doctor")


def test_the_image_takes_the_flags_of_etcd(docker: Node) -> None:
    """`coordinator-etcd` serves from a new volume at etcd's usual path, and keeps its data."""
    line = docker.section("coordinator-etcd", "../extras/etcd").command("docker run")
    start = line.replace("docker run", "docker run --detach --name member")
    docker.run(start)
    docker.wait("coordctl endpoint ready")
    with judged(docker, ttl=300):
        docker.run("docker stop member")
        assert docker.run("docker wait member") == "0"
        docker.run("docker rm --volumes member")
        docker.run(start)
        wait_until_healthy(docker)
