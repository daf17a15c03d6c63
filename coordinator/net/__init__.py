"""Network building blocks: links between members, TLS, and gRPC framing."""
