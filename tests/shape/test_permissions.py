"""Every command and query declares the permission it needs."""

import re

from coordinator.all_domains import DOMAINS, apis
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.membership import CHANGES
from coordinator.state.permissions.core_rules import INTERNAL_COMMANDS
from coordinator_sdk.protocol import REQUESTS, auth
from coordinator_sdk.protocol.cluster import ClientRegister
from tests.support.formats import new_machine
from tests.support.open_operations import ANYBODY


def rules() -> dict[type, object]:
    """Give all rules; nothing has two."""
    found: dict[type, object] = dict(Machine(()).rules)
    for domain in DOMAINS:
        assert not set(found) & set(domain.rules), domain.name
        found |= domain.rules
    return found


def test_every_operation_has_a_permission_rule() -> None:
    """Each request, command and operation has exactly one rule, unless only members propose it."""
    of_members = {
        kind
        for domain in DOMAINS
        for kind, command in domain.commands.items()
        if command.rule is None
    }
    known = set(rules())
    operations = {kind for api in apis() for kind in api.operations}
    everything = {*REQUESTS, *Machine(DOMAINS).applies, *CHANGES, *operations}
    assert everything - known == of_members
    assert known - everything <= {auth.Login, auth.Reauthenticate}


OWN = {"topics": ["topics", "consumers", "publishing", "signals"]}
"""Domains whose requests are declared in several modules."""


def test_a_domain_has_rules_only_for_its_own_requests() -> None:
    """The rules of a domain are for the requests of its own protocol module."""
    for domain in DOMAINS:
        modules = {
            f"coordinator_sdk.protocol.{name}" for name in OWN.get(domain.name, [domain.name])
        }
        assert set(domain.rules) == {kind for kind in REQUESTS if kind.__module__ in modules}


def test_anonymous_callers_get_only_the_listed_operations() -> None:
    """An unauthenticated caller may do exactly what this list says."""
    machine = new_machine()
    found = {
        str(kind.__struct_config__.tag) for kind, rule in machine.rules.items() if not rule.allows
    }
    assert found == ANYBODY


def test_clients_cannot_send_internal_commands() -> None:
    """Commands that members propose themselves are not client requests."""
    assert not INTERNAL_COMMANDS & set(REQUESTS)
    assert ClientRegister not in REQUESTS


def test_the_actions_are_those_that_rules_name() -> None:
    """Every action is required by some rule, and rules name only known actions."""
    text = " ".join(rule.needs for rule in Machine(DOMAINS).rules.values())
    assert set(re.findall(r"`([a-z]+:[a-z-]+)`", text)) == set(auth.ACTIONS)
