"""Tests a call between the manual's FastAPI applications, `orders.py` and `inventory.py`."""

import subprocess
import time

import pytest
from fastapi.testclient import TestClient
from orders import app

from coordinator_sdk.testing import free_port


@pytest.fixture
def inventory(coordinator_sync_client, monkeypatch):
    monkeypatch.setenv("UVICORN_PORT", str(free_port()))
    with subprocess.Popen(["uvicorn", "inventory:app"]) as process:
        while not coordinator_sync_client.services.discover("inventory"):
            assert process.poll() is None, "uvicorn has exited"
            time.sleep(0.05)
        yield
        process.kill()


def test_orders_reserve_stock(inventory):
    with TestClient(app) as browser:
        assert browser.post("/orders/tea").json() == {"reserved": 1}


def test_the_leader_reconciles(coordinator_sync_client):
    with coordinator_sync_client.kv.watch("reconciled") as changes, TestClient(app):
        assert next(changes).kv.value == b"yes"
