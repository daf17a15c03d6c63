"""What gRPC clients and servers of etcd's API share: frames, messages, error codes. Pure."""
