"""The network front ends: HTTP/1.1, WebSocket and etcd's gRPC."""
