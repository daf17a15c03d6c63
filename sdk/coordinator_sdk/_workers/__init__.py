"""The life cycle that all background work shares: take, confirm the start, run, settle, stop.

A `worker.Worker` is one source of work, such as a consumer or a schedule. Each item that it runs
occupies a `slot.Slot`. The `registry.Workers` of a connection stop all of them together, when the
client closes or when `sigterm` reports the signal.
"""
