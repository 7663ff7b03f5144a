"""Runs the transactions of the serializable storm. integration/isolation/appender_test.go describes the protocol."""

from __future__ import annotations

import json
import os
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
from psycopg_pool import ConnectionPool

import gavel

config = json.loads(os.environ["GAVEL_TEST_APPENDER"])
client = gavel.connect(url=config["HTTP"], global_isolation="serializable")


def serve_request(request: dict[str, Any]) -> None:
    def report(state: str, **fields: object) -> None:
        line = json.dumps({"Worker": request["Worker"], "State": state, **fields})
        os.write(sys.stdout.fileno(), f"{line}\n".encode())

    def run_call(call: dict[str, Any]) -> Any:
        cursor = tx.join(call["Database"]).execute("SELECT run_op(%s, %s)", (call["List"], call["Value"]))
        return cursor.fetchone()[0]

    timeout = config["TimeoutMillis"] / 1000
    try:
        with client.transaction(*request["Databases"], read_only=request["ReadOnly"], timeout=timeout) as tx:
            report("committing", Results=[run_call(call) for call in request["Calls"]])
        report("committed")
    except gavel.InDoubt as error:
        report("in doubt", Error=str(error))
    except (gavel.Aborted, gavel.Refused, psycopg.Error) as error:
        report("aborted", SQLState=getattr(error, "sqlstate", ""), Error=str(error))
    except Exception:
        report("fault", Error=traceback.format_exc())


for name, dsn in config["DSNs"].items():
    client.register(name, ConnectionPool(dsn, min_size=2, open=True))
with ThreadPoolExecutor() as threads:
    for line in sys.stdin:
        threads.submit(serve_request, json.loads(line))
