"""Authorization and auditing: users, roles, API keys, permission rules and the audit log. Pure.

- `AuthStore` holds the replicated users, roles and API keys; `commands.apply` changes them.
- `role_rules` give roles to the users of external issuers, which have no record.
- `Rights` are a caller's effective permissions, computed from its roles.
- A `Rule` says which rights a request needs; `authorize` checks it.
- `AuditLog` keeps the author of each revision.

Users, roles and API keys are replicated outside the keyspace, so changing them makes no revision.
Every command and query has one rule: those of the core are in `core_rules`, and those of a domain
are in its `Domain`. An operation without a rule is denied.

A command carries its caller and is authorized when it is applied, by the state at its place in the
log, so all members decide alike. A read is authorized by the state that it reads. A stream is
authorized when it opens, and again whenever users or roles change (`coordinator.api.login`).
"""
