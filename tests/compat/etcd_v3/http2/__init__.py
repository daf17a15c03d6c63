"""HTTP/2 and gRPC below etcd's services."""
