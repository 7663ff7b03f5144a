"""Runs a module under a tracer, or under gevent with psycogreen: python -m driver.under NAME COLLECTOR_URL MODULE…"""

from __future__ import annotations

import runpy
import sys
from importlib import import_module


def main() -> None:
    name, url, sys.argv[:] = sys.argv[1], sys.argv[2], sys.argv[3:]
    if name == "gevent":
        import_module("gevent.monkey").patch_all()
        import_module("psycogreen.gevent").patch_psycopg()
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        return
    tracer = import_module("driver.traced").start_tracer(name, url)
    try:
        with tracer.start_span(name="program"):
            runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
    finally:
        tracer.flush()


main()
