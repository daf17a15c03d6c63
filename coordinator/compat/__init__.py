"""Other products' APIs: etcd's v3 and v2 APIs, its discovery tokens, and the Consul agent.

They translate to this product's operations. Only the wiring imports them.
"""
