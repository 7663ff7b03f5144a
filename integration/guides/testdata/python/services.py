"""Calls a service in the same process. The argument is wsgi or asgi."""

import asyncio
import json
import os
import socket
import sys
from threading import Thread
from typing import Any
from wsgiref.simple_server import make_server

import gavel
import httpx
import uvicorn
from steps import create_client


class Application:
    """Has the hooks for middleware of both Flask and Starlette."""

    def __init__(self) -> None:
        self.wsgi_app: Any = self.serve_wsgi
        self.asgi_app: Any = self.serve_asgi

    def add_middleware(self, middleware: Any, **options: Any) -> None:
        self.asgi_app = middleware(self.asgi_app, **options)

    def serve_wsgi(self, environ: Any, start_response: Any) -> list[bytes]:
        credit(**json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))))
        start_response("200 OK", [])
        return []

    async def serve_asgi(self, scope: Any, receive: Any, send: Any) -> None:
        await asyncio.to_thread(credit, **json.loads((await receive())["body"]))
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})


app, client = Application(), create_client()
# {{python-services.md: app.add_middleware}}

address = ("127.0.0.1", int(os.environ["SERVICE_PORT"]))
if sys.argv[1] == "wsgi":
    Thread(target=make_server(*address, app.wsgi_app).serve_forever, daemon=True).start()
else:
    server = uvicorn.Server(uvicorn.Config(app.asgi_app, lifespan="off"))
    Thread(target=server.run, args=([socket.create_server(address)],), daemon=True).start()

# {{python-services.md: web.post}}
