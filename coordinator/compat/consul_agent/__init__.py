"""The local agent: Consul's discovery API on one host, translated into calls of the SDK.

The agent is an ordinary client of the cluster. Data flows through it in two directions, and neither
waits for the other, so each keeps working while the cluster is unreachable.

**From the host to the cluster.** `definitions` validates a registration, and `registry` holds it
and has `store` write it to disk. `checks` keeps the status of each check, using `probes` for the
active ones. `publisher` compares the registry with what it has written to the cluster, and writes
the difference under one session. A restart, a lost session and an emptied cluster are therefore the
same case: nothing counts as written, so everything is written again. The agent never closes its
session, so its instances outlast a restart. It deregisters them only when the host shuts down.
`address` has the address under which they are published.

**From the cluster to the host.** `cluster` owns the connection, and feeds one watch of all services
into `catalog`, the copy that answers queries. Keys can be too many to copy, so `keys` reads and
watches only those that are asked for. Blocking queries wait in `waiting`, by topic, so that a
change wakes only those that it concerns.

`config_files` reads service definitions, and `reloading` applies them to the registry. `view`
combines the registry with the other hosts' instances. `http` and `dns` translate requests and
answers, and `program` assembles the parts.
"""
