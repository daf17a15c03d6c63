"""HTTP/2 and the gRPC calls on it: frames, header compression, flow control, streams."""
