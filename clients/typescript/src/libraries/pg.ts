import { AsyncResource } from "node:async_hooks";

import { patchMethod } from "../base/patch.js";
import { Loan } from "../core/borrowers.js";
import type { Route } from "../core/context.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/policy.js";
import { Guard } from "../postgres/guard.js";
import { split } from "../postgres/opening.js";
import { isClient, textOf } from "../postgres/pg.js";
import type { PgClient, PgPool } from "../postgres/pg.js";
import type { Connector } from "./connector.js";
import { BlockInterceptor, checkUnjoined, findRoute } from "./route.js";

type Callback = (error: unknown, ...results: unknown[]) => void;

export const pg: Connector = { isPool, readPoolSize, checkOut, lendClient, routePool, borrowClient, watchClient };

function lendClient(client: PgClient): Lease {
  if ("native" in client) throw new TypeError("pg-native cannot join; use the Client or Pool of pg itself");
  return { connection: client, isLent: true, open: () => client };
}

async function checkOut(pool: PgPool, admit: Admit): Promise<Lease> {
  await admit(pool, readPoolSize(pool));
  const client = await pool.connect();
  return {
    connection: client,
    open: (handle) => handle,
    release: (_, isBroken) => {
      client.release(isBroken);
    },
  };
}

function readPoolSize(pool: object): number | undefined {
  return (pool as { options?: { max?: number } }).options?.max;
}

function isPool(source: object): boolean {
  return "totalCount" in source && "connect" in source;
}

/** `pool.query` calls `connect` too. */
function routePool(pool: PgPool): Routing {
  const install = () => {
    patchMethod(pool as { connect(callback?: Callback): Promise<object> }, "connect", (connect, [callback]) => {
      const route = findRoute(pool);
      if (route) return deliverResult(borrowClient(route), callback, () => undefined);
      if (!callback) return connect().then((client) => watchClient(pool, client));
      // The pool would run the callback in the context of the code that has released a client.
      return connect(AsyncResource.bind((error: unknown, client: unknown, ...rest: unknown[]) => {
        callback(error, client && watchClient(pool, client), ...rest);
      }));
    });
  };
  return { key: pool, install };
}

function watchClient(key: object, client: object): object {
  if (isClient(client)) Guard.of(client).checkUnjoined ??= (query) => checkUnjoined(key, () => split(textOf(query, client) ?? ""));
  return client;
}

async function borrowClient(route: Route): Promise<PgClient> {
  await route.join();
  const client = route.client() as PgClient & { once(event: string, listener: Callback): unknown };
  const [block, loan] = [new BlockInterceptor(route), new Loan()];
  const query = (config: string | { text?: string }, ...rest: unknown[]): unknown => {
    const done = block.intercept(typeof config === "string" ? config : (config.text ?? ""));
    if (!done) return loan.run(() => client.query(config as string, ...(rest as [])), block.id, block.inner);
    const callback = rest.find((argument) => typeof argument === "function") as Callback | undefined;
    return deliverResult(done.then(() => ({ rows: [], fields: [], rowCount: null })), callback);
  };
  // Each `pool.query` listens for errors, which would exceed the limit of listeners. The branch reports a lost connection.
  const once = (event: string, listener: Callback) => (event === "error" ? client : client.once(event, listener));
  return Object.assign(Object.create(client) as PgClient, { query, once });
}

/** Returns the promise, or passes its result to a callback in the style of pg. */
function deliverResult<T>(promise: Promise<T>, callback: Callback | undefined, ...more: unknown[]): Promise<T> | undefined {
  if (!callback) return promise;
  promise.then(
    (result) => queueMicrotask(() => callback(undefined, result, ...more)),
    (error: unknown) => queueMicrotask(() => callback(error, undefined, ...more)),
  );
  return undefined;
}
