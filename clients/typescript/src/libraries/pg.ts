import { AsyncResource } from "node:async_hooks";

import { patchMethod } from "../base/patch.js";
import { runInBlock } from "../core/context.js";
import type { Route } from "../core/context.js";
import type { Admit, Lease, PgClient } from "../core/lease.js";
import type { Routing } from "../core/policy.js";
import type { PgPool } from "../postgres/pg.js";
import { BlockInterceptor, findRoute, watchClient } from "./route.js";

type Callback = (error: unknown, ...results: unknown[]) => void;

/** Uses a client that the program has connected. */
export function lendClient(client: PgClient): Lease {
  if ("native" in client) throw new TypeError("pg-native cannot join; use the Client or Pool of pg itself");
  return { connection: client, isLent: true, open: () => client };
}

/** Takes a client out of a pool until the end of the transaction. */
export async function checkOut(pool: PgPool, admit: Admit): Promise<Lease> {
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

/** Returns the maximum number of clients in a pool of pg. A wrapper may hide it. */
export function readPoolSize(pool: object): number | undefined {
  return (pool as { options?: { max?: number } }).options?.max;
}

export function isPool(source: object): source is PgPool {
  return "totalCount" in source && "connect" in source;
}

/** `pool.query` calls `connect` too. */
export function routePool(pool: PgPool): Routing {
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

/** Returns the branch's client in place of a client from the pool. */
export async function borrowClient(route: Route): Promise<PgClient> {
  await route.join();
  const client = route.client() as PgClient & { once(event: string, listener: Callback): unknown };
  const block = new BlockInterceptor(route);
  const query = (config: string | { text?: string }, ...rest: unknown[]): unknown => {
    const done = block.intercept(typeof config === "string" ? config : (config.text ?? ""));
    if (!done) return runInBlock(block.id, () => client.query(config as string, ...(rest as [])));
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
