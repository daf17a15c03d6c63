"""Network building blocks: links between members, TLS, gRPC framing, and health probes."""
