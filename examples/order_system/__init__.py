"""A small order system of several processes, held together by a coordinator.

- ``web``: two FastAPI instances of the service ``orders``. They register, report their health,
  take orders over HTTP and publish them to the topic ``orders.created``. On SIGTERM they
  drain before they exit.
- ``worker``: a pool of three processes, which share the orders as the consumer group
  ``settlement``. Whatever happens to them, each order is settled once.
- ``scheduler``: two processes; the elected one reports the settled orders every second. Every
  write carries the fencing token of its term.
- ``customer``: finds the instances and orders from them.
- ``viewer``: prints what happens, live.

``python -m examples.order_system`` starts them all against a running coordinator.
"""
