"""Translate the messages of etcd's API from and to JSON, and from and to our structs."""
