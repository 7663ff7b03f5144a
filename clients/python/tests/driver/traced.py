"""Runs the driver under a tracer: python -m driver.traced TRACER COLLECTOR_URL LIBRARY…

Each program is one trace. Its spans reach the collector, uncompressed, before the driver answers. The tracers connect
to nothing else.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import runpy
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any, NamedTuple
from unittest import mock
from urllib.parse import urlsplit


class Tracer(NamedTuple):
    start_span: Callable[..., contextlib.AbstractContextManager[Any]]
    flush: Callable[[], object]


def start_datadog(url: str) -> Tracer:
    for feature in "INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING", "TRACE_STATS_COMPUTATION":
        os.environ[f"DD_{feature}_ENABLED"] = "false"
    os.environ.update(
        DD_TRACE_AGENT_URL=url,
        DD_DOGSTATSD_URL=url.replace("http:", "udp:"),
        DD_DOGSTATSD_DISABLE="true",
        DD_TRACE_WRITER_INTERVAL_SECONDS="3600",
        DD_TRACE_SQLALCHEMY_ENABLED="true",
        DD_TRACE_UNITTEST_ENABLED="false",  # That integration would take the traces for test reports.
        DD_DBM_PROPAGATION_MODE="full",  # It puts a comment before each statement.
    )
    import_module("ddtrace.auto")
    tracer = import_module("ddtrace.trace").tracer
    return Tracer(tracer.trace, tracer.flush)


def start_opentelemetry(url: str) -> Tracer:
    provider = import_module("opentelemetry.sdk.trace").TracerProvider()
    exporter = import_module("opentelemetry.sdk.trace.export.in_memory_span_exporter").InMemorySpanExporter()
    provider.add_span_processor(import_module("opentelemetry.sdk.trace.export").SimpleSpanProcessor(exporter))
    for name in "Psycopg", "Psycopg2", "AsyncPG", "SQLAlchemy":
        instrumentor = getattr(import_module(f"opentelemetry.instrumentation.{name.lower()}"), f"{name}Instrumentor")
        # The instrumentation does not list SQLAlchemy 2.1 yet.
        instrumentor().instrument(tracer_provider=provider, skip_dep_check=True)

    def flush() -> None:
        spans = exporter.get_finished_spans()
        exporter.clear()
        with contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc)) as connection:
            connection.request("POST", "/", ascii([(span.name, dict(span.attributes)) for span in spans]))
            connection.getresponse().read()

    return Tracer(provider.get_tracer("driver").start_as_current_span, flush)


def start_sentry(url: str) -> Tracer:
    sentry = import_module("sentry_sdk")
    sentry.init(
        url.replace("//", "//key@") + "/1",
        traces_sample_rate=1.0,
        http_proxy="",
        spotlight=False,
        send_client_reports=False,
        auto_session_tracking=False,
        before_send=lambda *_: None,  # An error event would contain gavel's source code.
        _experiments={"transport_compression_level": 0},
    )
    return Tracer(sentry.start_span, lambda: sentry.flush(60))


def start_tracer(name: str, url: str) -> Tracer:
    for key in [key for key in os.environ if key.startswith(("DD_", "OTEL_", "SENTRY_"))]:
        del os.environ[key]
    return {"datadog": start_datadog, "opentelemetry": start_opentelemetry, "sentry": start_sentry}[name](url)


def main() -> None:
    tracer = start_tracer(sys.argv.pop(1), sys.argv.pop(1))
    from .program import Program  # A tracer must start before the libraries are imported.

    run = Program.run

    async def run_traced(*args: Any) -> object:
        try:
            with tracer.start_span(name="program"):
                return await run(*args)
        finally:
            tracer.flush()

    with mock.patch.object(Program, "run", run_traced):
        runpy.run_module("driver")


if __name__ == "__main__":
    main()
