"""Applications that only change their session class."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Annotated, Any

import flask
import flask_sqlalchemy.session
import httpx
import sqlmodel
from banks import NAMES, A, B, url
from fastapi import Depends, FastAPI
from shop import MODELS, Invoice, Order, Shop
from sqlalchemy import Column, Integer
from sqlmodel.ext.asyncio.session import AsyncSession

import gavel
import gavel.asgi
import gavel.httpx
import gavel.sqlalchemy
import gavel.testing


class ModelSession(gavel.sqlalchemy.Session, sqlmodel.Session):
    pass


class FlaskSession(gavel.sqlalchemy.Session, flask_sqlalchemy.session.Session):
    pass


class Frameworks(Shop):
    def create_api(self) -> FastAPI:
        app = FastAPI()

        def get_session() -> Iterator[Any]:
            with ModelSession(binds=self.binds, timeout=300) as session:
                yield session

        async def get_async_session() -> AsyncIterator[Any]:
            binds: Any = dict(zip(MODELS, self.engines))
            async with AsyncSession(binds=binds, sync_session_class=ModelSession, timeout=300) as session:
                yield session

        def authenticate(session: Annotated[Any, Depends(get_session)]) -> None:
            session.exec(sqlmodel.select(Order)).all()

        def order(id: int, session: Annotated[Any, Depends(get_session)]) -> int:
            session.add_all(rows := [Order(id=id), Invoice(id=id, code=id // 2)])
            session.commit()
            return rows[0].id

        async def order_async(id: int, session: Annotated[Any, Depends(get_async_session)]) -> None:
            await session.exec(sqlmodel.select(Order))
            session.add_all([Order(id=id), Invoice(id=id, code=id // 2)])
            await session.commit()

        if self.engines[0].dialect.is_async:
            app.post("/{id}")(order_async)
        else:
            app.post("/{id}", dependencies=[Depends(authenticate)])(order)
        return app

    async def use_api(self, driver: str) -> None:
        self.connect(driver, pool_size=3, max_overflow=0, pool_timeout=300)
        app = self.create_api()
        app.add_middleware(gavel.asgi.Middleware, client=self.client)
        transport = gavel.httpx.AsyncTransport(httpx.ASGITransport(app, raise_app_exceptions=False))
        async with httpx.AsyncClient(transport=transport, base_url="http://shop") as web:
            # Each code occurs twice, so half of the commits fail.
            responses = await asyncio.gather(*(web.post(f"/{id}") for id in range(26)))
            self.assertEqual(sorted(response.status_code for response in responses), [200] * 13 + [500] * 13)
            self.expect_rows(13, 13)
            for commits in False, True:
                async with self.client.transaction() as tx:
                    (await web.post("/100")).raise_for_status()
                    await (tx.commit() if commits else tx.rollback())
                self.expect_rows(13 + commits, 13 + commits)
        for engine in self.engines if "async" in driver else ():
            await engine.dispose()

    def test_fastapi_with_a_blocking_dependency(self) -> None:
        asyncio.run(self.use_api("psycopg"))

    def test_fastapi_with_a_dependency_for_asyncio(self) -> None:
        asyncio.run(self.use_api("asyncpg"))

    def test_flask_sqlalchemy(self) -> None:
        app, client = flask.Flask(__name__), self.enterContext(gavel.connect())
        app.config["SQLALCHEMY_BINDS"] = {name: url(dsn, "psycopg2") for name, dsn in zip(NAMES, (A, B))}
        app.logger.disabled = True
        db = flask_sqlalchemy.SQLAlchemy(app, session_options={"class_": FlaskSession})
        models, self.engines = [], []
        for name, model in zip(NAMES, MODELS):
            place = {"__tablename__": model.__tablename__, "__bind_key__": name}
            columns = {"id": Column(Integer, primary_key=True), "code": Column(Integer)}
            models.append(type(model.__name__, (db.Model,), {**place, **columns}))
            with app.app_context():
                self.engines.append(db.engines[name])
            client.register(name, self.engines[-1])
            self.addCleanup(self.engines[-1].dispose)

        def order(id: int) -> str:
            db.session.add_all([models[0](id=id), models[1](id=id, code=1)])
            db.session.commit()
            return str(db.session.query(models[0]).count())

        app.post("/<int:id>")(order)
        with gavel.testing.rollback(client):
            self.assertEqual(app.test_client().post("/1").text, "1")
        self.assertEqual([app.test_client().post(f"/{id}").status_code for id in (1, 2)], [200, 500])
        self.expect_rows(1, 1)
