"""The engines that keep the log: Raft among the members, PostgreSQL, or etcd.

A node is handed a `coordinator.node.engine.Engine`, which `select` chooses from the settings. The
engine opens the data directory and builds the `coordinator.node.cluster_view.ClusterView` through
which the member works with the others. `raft` has links and votes. `shared` reads a log that
another system keeps, and `postgres` and `etcd` implement that log. `raft` and `shared` never import
each other.
"""
