"""Threads move money between accounts; locks let only one thread at a time use an account.

Start any number of copies, on any machine, with `python -m examples.transfers`.
"""

import random
from concurrent.futures import ThreadPoolExecutor

from coordinator_sdk import ops
from coordinator_sdk.sync import Client

ACCOUNTS = ("ann", "bob", "cid", "dee")
OPENING_BALANCE = 100
THREADS = 8
TRANSFERS_PER_THREAD = 25

client = Client()


def balance(account: str) -> int:
    """Return the balance of an account."""
    entry = client.kv.get(f"accounts/{account}")
    return int(entry.value) if entry else OPENING_BALANCE


def transfer(source: str, target: str, amount: int) -> None:
    """Move money if the balance allows it. The write is rejected if the locks were lost."""
    with client.locks.all(f"account/{source}", f"account/{target}") as held:
        if balance(source) >= amount:
            debit = ops.put(f"accounts/{source}", str(balance(source) - amount))
            credit = ops.put(f"accounts/{target}", str(balance(target) + amount))
            client.kv.txn(success=[debit, credit], guard=held)


def work(_: int) -> None:
    """Make transfers between random accounts."""
    for _ in range(TRANSFERS_PER_THREAD):
        source, target = random.sample(ACCOUNTS, 2)
        transfer(source, target, random.randint(1, 20))


if __name__ == "__main__":
    with client, ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(work, range(THREADS)))
        print({account: balance(account) for account in ACCOUNTS})
