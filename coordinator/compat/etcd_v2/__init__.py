"""etcd's v2 API, translated to ordinary keys, transactions, leases and watches.

`app` routes requests, `callers` identifies their users, and `forms` parses their parameters.
`nodes` defines how a node is stored and shown. `tree` reads nodes, `plans` turns a change into a
transaction, `writes` runs it, and `waits` turns watch events into v2 events.

The behavior follows etcd's published v2 documentation, and the responses of etcd 3.4 and 3.5.
Without ``--enable-v2``, only `responses` is imported.
"""
