"""Runs `gavel dev` as a child process that ends with this process."""

from __future__ import annotations

import contextlib
import importlib.metadata
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import IO

from ._fork import register_reset

# In seconds.
_START_TIMEOUT, _STOP_TIMEOUT, _POLL_INTERVAL = 120, 60, 0.02
_MAX_OUTPUT_BYTES = 64 << 10
_READY = re.compile(r"export GAVEL_URL=(\S+).*^ready in", re.DOTALL | re.MULTILINE)

# gavel stops when the last copy of its standard input is closed.
_inputs: set[IO[bytes]] = set()


@contextlib.contextmanager
def run_dev(resources: Mapping[str, str], applications: Sequence[str]) -> Iterator[str]:
    """Yields the coordinator's HTTP address once it is ready."""
    command = [_find_binary(), "dev", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--watch-stdin"]
    command += [f"--application={role}" for role in applications]
    # The application's GAVEL_ variables describe another coordinator.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GAVEL_")}
    for i, (name, url) in enumerate(resources.items()):
        if not url:
            raise ValueError(f"resource {name} has no URL")
        # Other users can read a command line, and the URL may contain a password.
        environment[f"ADMIN_URL_{i}"] = url
        command.append(f"--resource={name}=env:ADMIN_URL_{i}")

    # A pipe would need a reader thread, and would break gavel's shutdown after this process was killed.
    with tempfile.TemporaryFile() as output:
        owner = os.getpid()
        # In its own session, gavel survives a Ctrl-C in a debugger.
        process = subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0,
            start_new_session=True,
        )  # fmt: skip
        assert process.stdin is not None
        _inputs.add(process.stdin)
        try:
            yield _await_ready(process, output)
        finally:
            process.stdin.close()
            _inputs.discard(process.stdin)
            # A forked child also leaves this block if it calls sys.exit.
            if os.getpid() == owner:
                _await_exit(process)
        if process.returncode:
            raise _describe_failure(f"exited with status {process.returncode}", output)


def _find_binary() -> str:
    # The wheel's directory is not on the PATH unless its virtual environment is activated.
    for package in importlib.metadata.distributions(name="gavel-tx-bin"):
        for file in package.files or ():
            if file.name == "gavel" and (path := shutil.which(str(file.locate()))):
                return path
    if path := shutil.which("gavel"):
        return path
    raise RuntimeError(
        "the gavel command was not found: install the file gavel_tx_bin-*.whl for this platform, "
        "or put gavel on the PATH"
    )


def _await_ready(process: subprocess.Popen[bytes], output: IO[bytes]) -> str:
    deadline = time.monotonic() + _START_TIMEOUT
    while process.poll() is None:
        if ready := _READY.search(_read_tail(output)):
            return ready[1]
        if time.monotonic() > deadline:
            raise _describe_failure(f"was not ready within {_START_TIMEOUT} seconds", output)
        time.sleep(_POLL_INTERVAL)
    raise _describe_failure(f"exited with status {process.returncode}", output)


def _await_exit(process: subprocess.Popen[bytes]) -> None:
    try:
        process.wait(_STOP_TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _read_tail(output: IO[bytes]) -> str:
    start = max(0, os.fstat(output.fileno()).st_size - _MAX_OUTPUT_BYTES)
    return os.pread(output.fileno(), _MAX_OUTPUT_BYTES, start).decode(errors="replace")


def _describe_failure(event: str, output: IO[bytes]) -> RuntimeError:
    return RuntimeError(f"gavel dev {event}:\n{_read_tail(output)}")


def _close_inputs() -> None:
    while _inputs:
        _inputs.pop().close()


# A forked child must not keep its parent's coordinator alive.
register_reset(_close_inputs)
