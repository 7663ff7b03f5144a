"""Holds a coordinator until a line of input arrives. Forked children must neither stop it nor keep it alive."""

import os
import select
import sys
import urllib.request

import gavel.testing

banks = {"bank_a": os.environ["BANK_A"], "bank_b": os.environ["BANK_B"]}
with gavel.testing.coordinator(banks, applications=["app"]) as url:
    if (child := os.fork()) == 0:
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    if os.fork() == 0:
        # This child outlives its parent, until the input is closed.
        poller = select.poll()
        poller.register(sys.stdin, select.POLLHUP)
        poller.poll()
        os._exit(0)
    urllib.request.urlopen(f"{url}/readyz").close()
    print("run has started", flush=True)
    input()
print("run has stopped")
