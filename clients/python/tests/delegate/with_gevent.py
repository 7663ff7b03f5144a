"""A greenlet is killed during the commit. Run it with `python -m gevent.monkey`."""

from __future__ import annotations

import importlib

from delegate import test_drivers


class Greenlets(test_drivers.Delegate):
    def test_killed_commit_is_in_doubt(self) -> None:
        gevent = importlib.import_module("gevent")
        importlib.import_module("psycogreen.gevent").patch_psycopg()
        victim = gevent.getcurrent()
        for driver in "psycopg", "psycopg2":
            moment = self.while_waiting(lambda: gevent.kill(victim, gevent.Timeout()))
            self.expect_doubt(gevent.Timeout, self.create_transfer(driver), moment)
        self.expect_transfers(2)
