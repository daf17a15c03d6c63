"""The indexes and caches of permissions agree with the records, and keep checks cheap."""

from __future__ import annotations

from itertools import combinations, islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.state.permissions.rights import RIGHTS_MAX, Rights, rights_of
from coordinator.state.permissions.role_rules import mapped_roles, token_scope
from coordinator.state.permissions.store import AuthStore
from coordinator_sdk.protocol.auth import DomainPermission
from tests.support.steps import steps_of

pytestmark = pytest.mark.medium

TEXTS = st.text("ab*", max_size=3)
READ = "lock:read"


def matches(pattern: str, text: str) -> bool:
    return text.startswith(pattern[:-1]) if pattern.endswith("*") else text == pattern


def rights(store: AuthStore, user: str) -> Rights:
    return rights_of(store, user, store.revision, token_scope(b"t", "default"), 0)


def reloaded(store: AuthStore) -> AuthStore:
    changes, loaded = store.dump_changes(), AuthStore()
    tables = {
        table: {name: data for name, data in changes.get(table, {}).items() if data}
        for table in store.changed
    }
    loaded.load(store.meta(), tables)
    return loaded


@given(st.lists(st.tuples(st.sampled_from([READ, "lock:*", "x:*"]), TEXTS, TEXTS)), TEXTS, TEXTS)
def test_rights_agree_with_trying_every_permission(granted, namespace, name):
    """That includes names that contain a star."""
    domains = [DomainPermission(*each) for each in granted]
    merged = Rights(parts=[Rights(domains=domains[:2]), Rights(domains=domains[2:])])
    of_action = [each for each in granted if each[0] != "x:*"]
    names = [pattern for _, where, pattern in of_action if matches(where, namespace)]
    matching = [pattern for pattern in names if matches(pattern, name)]
    assert merged.may_anywhere(READ) == bool(of_action)
    assert merged.may_some(READ, namespace) == bool(names)
    assert merged.may(READ, namespace, name) == bool(matching)
    assert merged.may_all(READ, namespace, name) == any(each.endswith("*") for each in matching)


@given(st.lists(st.tuples(st.sampled_from("rst"), st.sampled_from("ij"), TEXTS)), TEXTS)
def test_mapped_roles_agree_with_trying_every_rule(toggled, name):
    """That holds after rules and roles are deleted, and after a restart."""
    store = AuthStore()
    for role in "rst":
        store.role_add(role)
    for role, issuer, pattern in toggled + toggled[:2]:
        exists = (issuer, pattern) in store.roles[role].rules
        (store.role_delete_rule if exists else store.role_add_rule)(role, issuer, pattern)
    store.role_delete("t")
    expected = [
        role
        for role in "rs"
        if any(of == "i" and matches(pattern, name) for of, pattern in store.roles[role].rules)
    ]
    assert mapped_roles(store, "i", f"i:{name}") == expected
    assert mapped_roles(reloaded(store), "i", f"i:{name}") == expected


def test_certificate_names_follow_their_users():
    """A name that was replaced, or whose user was deleted, identifies nobody."""
    store = AuthStore()
    for user in "abc":
        store.user_add(user, "", no_password=True, certificate_names=[f"{user}1"])
    store.user_set_certificates("a", ["a2"])
    store.user_delete("b")
    assert store.certificate_users == reloaded(store).certificate_users == {"a2": "a", "c1": "c"}


def test_a_check_after_a_new_role_costs_the_same_with_many_rules_and_permissions():
    """Neither rules nor permissions are scanned, and unchanged roles are not indexed again."""

    def cost(count: int) -> int:
        store = AuthStore()
        for name in map(str, range(count)):
            store.role_add(name)
            store.role_add_rule(name, "default", name)
            store.role_grant_domain("0", DomainPermission(READ, "default", name))
        rights(store, "0")
        store.role_add("new")
        store.role_add_rule("new", "default", "0")
        return steps_of(lambda: rights(store, "0").may(READ, "default", "other"))

    assert cost(300) == cost(3)


def test_cached_rights_are_bounded_and_end_with_their_roles():
    """Every user has another pair of roles."""
    store = AuthStore()
    for number in range(100):
        store.role_add(str(number))
    users = dict(enumerate(islice(combinations(store.roles, 2), RIGHTS_MAX + 1)))
    for user, roles in users.items():
        for role in roles:
            store.role_add_rule(role, "default", str(user))
    for user in users:
        rights(store, str(user))
    assert 0 < len(store.rights_by_roles) <= RIGHTS_MAX
    for role in list(store.roles):
        store.role_delete(role)
    assert not store.rights_by_roles
    assert not store.rule_index.matching("0")
