"""Loads at the limits of users, roles, role rules and API keys."""

from __future__ import annotations

from coordinator_sdk import Client, Password
from coordinator_sdk.protocol import auth
from tests.bench.pauses.bystander import PASSWORD
from tests.bench.pauses.driver import Driver, Loads


async def users(driver: Driver) -> Loads:
    """The most users, roles, rules and keys, and a user with the most roles."""
    ask = driver.ask
    count, per_owner = driver.scaled(10_000), driver.scaled(1000)
    # Root, its role, and the user and role named "large" count toward the limits.
    names = [f"n{number}" for number in range(count - 2)]
    await ask(auth.UserAdd("large", PASSWORD))
    await ask(auth.RoleAdd("large"))
    await driver.ask_all(auth.UserAdd(name, no_password=True) for name in names)
    await driver.ask_all(auth.RoleAdd(name) for name in names)
    await driver.ask_all(auth.UserGrantRole(name, "large") for name in ["large", *names])
    yield f"List {count:,} users", ask(auth.UserList())
    rules = (auth.RoleRuleAdd(name, "ci", f"{name}/*") for name in [*names, "large"])
    yield f"Add a role rule to each of {count:,} roles", driver.ask_all(rules)
    keys = (auth.ApiKeyCreate("large") for _ in range(count))
    yield f"Create {count:,} API keys", driver.ask_all(keys)
    yield f"List {count:,} API keys", ask(auth.ApiKeyList())

    def grant(role: str, key: str) -> auth.RoleGrant:
        return auth.RoleGrant(role, auth.KeyPermission(auth.Access.READ, key.encode()))

    grants = (grant("large", name) for name in names[:per_owner])
    yield f"Grant {per_owner:,} permissions to a role", driver.ask_all(grants)
    roles = names[: per_owner - 1]
    await driver.ask_all(grant(role, f"{role}/{number}") for role in roles for number in range(10))
    await driver.ask_all(auth.UserGrantRole("large", role) for role in roles)

    async def read() -> None:
        async with Client(driver.url, auth=Password("large", PASSWORD)) as client:
            await client.kv.get(names[0])

    yield f"Log in and read with {per_owner:,} roles of 10 permissions", read()
    yield f"Delete a role of {count:,} users", ask(auth.RoleDelete("large"))
    yield f"Delete a user that has {count:,} API keys", ask(auth.UserDelete("large"))
