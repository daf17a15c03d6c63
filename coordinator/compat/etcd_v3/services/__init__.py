"""The services of etcd's API, one module each."""
