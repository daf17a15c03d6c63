"""Tests of the shop, for pytest with pytest-django."""

import pytest


@pytest.mark.django_db
def test_invoices_are_numbered(client):
    assert [client.post("/invoices").json()["number"] for _ in range(2)] == [1, 2]
