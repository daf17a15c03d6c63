"""etcd's v3 API: gRPC and the JSON gateway, translated to our own operations.

``services`` implements the methods. ``http2`` serves them as gRPC, ``gateway`` as JSON over
HTTP/1.1 and WebSockets. ``messages`` translates between protobuf messages, JSON and our structs,
and ``errors`` maps errors to etcd's codes and texts; these two are pure.

A gRPC call takes these steps:

1. `coordinator.server.http.protocol.HttpProtocol` inspects the first bytes of every connection. The
   HTTP/2 preface hands it over to `http2.connection.Http2Connection`, on the same port.
2. All frames of one read are parsed together, and `http2.headers.RequestHeadDecoder` caches header
   blocks. `http2.grpc_router.GrpcRouter` finds the method, and `caller_cache.CallerCache` caches
   the user of the connection's token.
3. `http2.grpc_stream.GrpcStream` decodes the message. The message classes are built at run time
   from the field numbers in `coordinator.net.grpc.table`.
4. A service, such as `services.kv.KVService` for a put, validates the message by etcd's rules and
   translates it into our own operation (`messages.translate`). It passes that to the dispatcher
   that serves all other clients (`coordinator.api.dispatch`), without a task or a future.
5. The outcome arrives as a callback in the node's turn. The response is joined from encoded parts,
   and `Http2Connection.flush` sends all responses of the turn in one write, as far as the client's
   flow control windows allow.

A service sees a `calls.Call`, not the protocol below it, so `gateway.Gateway` serves the same
methods as JSON. `errors.status_of` gives errors etcd's codes and texts.
"""
