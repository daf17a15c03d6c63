"""Subscribers at scale, compared with NATS JetStream: `make bench NAME=subscribers`."""
