"""A small order system whose processes cooperate through Coordinator.

- ``web``: two FastAPI instances of the service ``store``. They register, report their health,
  accept orders over HTTP and publish them to the topic ``store.ordered``. On SIGTERM they
  drain before they exit.
- ``backends``: simulated instances of the services ``cards`` and ``warehouse``, one of
  which fails its health check.
- ``worker``: a pool of three processes, which share the orders as the consumer group
  ``settlement``. Each order is settled once, even if a worker crashes.
- ``scheduler``: two processes, of which the leader reports the settled orders every second.
  Every write carries the leader's fencing token.
- ``supplier``: two processes that contend for the lock ``stock``. One adds a delivery to the
  stock while the other waits.
- ``customer``: discovers the instances and places orders.
- ``viewer``: prints events as they happen.

``python -m examples.order_system`` starts all of them against a running server.

Three more parts need other programs, and are started separately: ``invoices`` runs under gunicorn,
``shipping`` behind the agent, and ``checkout.mjs`` in Node.
``make drill NAME=production`` runs them.
"""
