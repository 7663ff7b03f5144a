"""Each request is a transfer on the account in its path. DRIVER is psycopg, psycopg2 or psycogreen."""

import importlib
import os
from typing import Any

from sqlalchemy import NullPool, create_engine, text

import gavel.sqlalchemy

DRIVER = os.environ["DRIVER"]
if DRIVER == "psycogreen":
    importlib.import_module("psycogreen.gevent").patch_psycopg()

client, engines = gavel.connect(), []
for name in "bank_a", "bank_b":
    scheme = "postgresql+psycopg:" if DRIVER == "psycopg" else "postgresql+psycopg2:"
    engines.append(create_engine(os.environ[name.upper()].replace("postgres:", scheme, 1), poolclass=NullPool))
    client.register(name, engines[-1])


def transfer(account: str) -> None:
    with gavel.sqlalchemy.Session(timeout=60) as session, session.begin():
        for engine, amount in zip(engines, (-1, 1)):
            update = text("UPDATE acct SET bal = bal + :amount WHERE id = :id")
            session.execute(update, {"amount": amount, "id": account}, bind_arguments={"bind": engine})


def wsgi(environ: dict[str, Any], start_response: Any) -> list[bytes]:
    transfer(environ["PATH_INFO"][1:])
    start_response("200 OK", [])
    return [b"moved"]


# With --preload, the master forks while gavel's threads run.
transfer("nobody")
transfer("nobody")
