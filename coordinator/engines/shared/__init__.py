"""The node's side of a shared log: the I/O around the pure `coordinator.engines.shared.core`."""
