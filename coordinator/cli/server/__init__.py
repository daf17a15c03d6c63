"""Support for the server's command lines: flags, logging, systemd, file limits, etcd import."""
