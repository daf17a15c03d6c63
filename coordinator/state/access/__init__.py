"""Authorization and auditing: users, roles, API keys, permission rules and the audit log. Pure.

- `AuthStore` holds the replicated users, roles and API keys; `commands.apply` changes them.
- `Rights` are a caller's effective permissions, computed from its roles.
- A `Rule` says which rights a request needs; `authorize` checks it.
- `AuditLog` keeps the author of each revision.
"""
