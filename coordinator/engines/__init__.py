"""The engines that keep the log: Raft among the members, PostgreSQL, or etcd."""
