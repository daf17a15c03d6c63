"""A gRPC server, which takes its port as an argument."""

import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

port = sys.argv[1]


def get_balance(request: bytes, context: grpc.ServicerContext) -> bytes:
    return port.encode() + request


methods = {"GetBalance": grpc.unary_unary_rpc_method_handler(get_balance)}
handler = grpc.method_handlers_generic_handler("Payments", methods)
server = grpc.server(ThreadPoolExecutor(), handlers=[handler])
server.add_insecure_port(f"127.0.0.1:{port}")
server.start()
server.wait_for_termination()
