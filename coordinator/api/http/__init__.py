"""The API over HTTP: the protocol, routes made from operations, streams, files and health.

`routes` builds a route from each operation's declaration, and `models` derives its pydantic models
from the protocol's structs. `lazy_routes` postpones that work until a route is first used, and
`route_index` finds the route of a request.

For each request, `credentials` finds the login, `bodies` reads a bounded body, `arguments`
validates it, and `conversion` turns it into the struct that a WebSocket would carry. `json_writer`
encodes the answer, or the items of a stream, which `streaming` sends. `errors` gives every failure
the same shape.
"""
