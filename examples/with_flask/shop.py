"""Issues consecutive invoice numbers across all workers."""

from flask import Flask

from coordinator_sdk import CoordinatorError
from coordinator_sdk.sync import Client

app = Flask(__name__)
client = Client()  # Each worker connects on its first call.


@app.post("/invoices")
def invoice():
    with client.locks.lock("invoices", timeout=5) as lock:
        last = client.kv.get("invoices/last")
        number = int(last.value) + 1 if last else 1
        client.kv.put("invoices/last", str(number), guard=lock)
    return {"number": number}


@app.errorhandler(CoordinatorError)
def unavailable(error):
    return {"error": str(error)}, 503
