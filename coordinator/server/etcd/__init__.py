"""etcd's v3 API: gRPC and the JSON gateway, translated to our own operations.

``services`` implements the methods. ``http2`` serves them as gRPC, ``gateway`` as JSON over
HTTP/1.1 and WebSockets. ``messages`` translates between protobuf messages, JSON and our structs,
and ``errors`` maps errors to etcd's codes and texts; these two are pure.
"""
