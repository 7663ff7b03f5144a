"""The worker for psycopg. The comment of ../main.go has the protocol."""

from __future__ import annotations

import os
import random
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
from psycopg_pool import ConnectionPool

import gavel

IS_BY_HAND = sys.argv[1] == "by-hand"
RETRIES = int(os.environ.get("WORKER_RETRIES", "0"))


def add(connection: psycopg.Connection, account: int, amount: int) -> None:
    connection.execute("UPDATE acct SET bal = bal + %s WHERE id = %s", (amount, account))


class Worker:
    """Each caller has a thread, and a connection to each database."""

    def __init__(self, url_a: str, url_b: str, _grpc: str, http: str, pool: str, name_b: str) -> None:
        self.client = gavel.connect(url=[f"http://{address}" for address in http.split(",")])
        self.names = ("bank_a", name_b)
        self.urls = (url_a, url_b)
        if RETRIES:
            # A retry may need a new connection. PgBouncer before 1.21 does not support prepared statements.
            options = {"prepare_threshold": None, "gssencmode": "disable"}
            for name, url in zip(self.names, self.urls, strict=True):
                self.client.register(name, ConnectionPool(url, min_size=int(pool), kwargs=options, open=True))
        else:
            self.connections = [self.connect() for _ in range(int(pool))]
        self.threads = ThreadPoolExecutor(int(pool))
        self.log = os.open("decisions", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def connect(self) -> list[psycopg.Connection]:
        return [psycopg.connect(url, autocommit=IS_BY_HAND, gssencmode="disable") for url in self.urls]

    def transfer_with_gavel(self, connections: list[psycopg.Connection], account: int) -> None:
        with self.client.transaction(*self.names[: len(connections)]) as tx:
            first = tx.join("bank_a", connections[0])
            add(first, account, -1)
            add(tx.join(self.names[1], connections[1]) if len(connections) == 2 else first, account + 1, 1)

    def transfer_by_hand(self, connections: list[psycopg.Connection], account: int) -> None:
        for connection in connections:
            connection.execute("BEGIN")
        add(connections[0], account, -1)
        add(connections[-1], account + 1, 1)
        if len(connections) == 1:
            connections[0].commit()
            return
        name = uuid.uuid4().hex
        for connection in connections:
            connection.execute(f"PREPARE TRANSACTION '{name}'", prepare=False)
        os.write(self.log, name.encode())
        os.fdatasync(self.log)
        for connection in connections:
            connection.execute(f"COMMIT PREPARED '{name}'", prepare=False)

    def transfer_with_retries(self, account: int, databases: int) -> None:
        def work(tx: gavel.Transaction) -> None:
            add(tx.join("bank_a"), account, -1)
            add(tx.join(self.names[databases - 1]), account + 1, 1)

        self.client.run(work, *self.names[:databases], retries=RETRIES)

    def transfer_once(self, account: int, databases: int) -> None:
        connections = self.connections.pop()
        try:
            if any(connection.closed for connection in connections):
                for connection in connections:
                    connection.close()
                connections = self.connect()
            self.transfer_with_gavel(connections[:databases], account)
        finally:
            self.connections.append(connections)

    def report_transfer(self, number: int, account: int, databases: int) -> None:
        transfer = self.transfer_with_retries if RETRIES else self.transfer_once
        try:
            transfer(account, databases)
            outcome = "committed"
        except (gavel.Aborted, gavel.Refused) as error:
            outcome = f"rolled-back {str(error)!r}"
        except Exception as error:
            outcome = f"unknown {error!r}"
        # One write keeps the lines of the threads apart.
        os.write(sys.stdout.fileno(), f"= {number} {outcome}\n".encode())

    def run_callers(self, callers: int, seconds: float, databases: int) -> tuple[int, float]:
        transfer = self.transfer_by_hand if IS_BY_HAND else self.transfer_with_gavel
        start = time.monotonic()

        def run_caller(number: int) -> int:
            transfers = 0
            while transfers == 0 or time.monotonic() < start + seconds:
                transfer(self.connections[number][:databases], number * 100 + random.randrange(0, 100, 2))
                transfers += 1
            return transfers

        return sum(self.threads.map(run_caller, range(callers))), time.monotonic() - start


for command in sys.stdin:
    verb, *args = command.split()
    if verb == "connect":
        worker = Worker(*args)
        print("= ok", flush=True)
    elif verb == "start":
        worker.threads.submit(worker.report_transfer, *map(int, args))
    else:
        print("=", *worker.run_callers(int(args[0]), float(args[1]), int(args[2])), flush=True)
