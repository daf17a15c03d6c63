"""Long faults of one member at several distances, for Coordinator and for etcd."""
