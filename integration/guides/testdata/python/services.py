"""Serves the guide's handler with ASGI."""

import gavel.asgi
from fastapi import FastAPI
from service import client, credit

app = FastAPI()
# {{services.md span: app.add_middleware}}
app.post("/credits")(credit)
