import { AsyncResource } from "node:async_hooks";
import type { EventEmitter } from "node:events";

import { patchMethod } from "../base/patch.js";
import { Loan } from "../core/borrowers.js";
import type { Route } from "../core/context.js";
import { runAsQuery } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import { Guard } from "../postgres/guard.js";
import { split } from "../postgres/opening.js";
import { isClient, textOf } from "../postgres/pg.js";
import type { PgClient, PgPool } from "../postgres/pg.js";
import type { Connector } from "./connector.js";
import { LoanEvents } from "./pool-events.js";
import type { PoolEvents } from "./pool-events.js";
import { BlockInterceptor, checkUnjoined, findRoute } from "./route.js";

type Callback = (error: unknown, ...results: unknown[]) => void;

type BorrowedClient = PgClient & { release(): void };

const resetStatement = /^(?:DISCARD|ROLLBACK|UNLISTEN|(?:RESET|CLOSE|DEALLOCATE)\s+ALL)\b|\bpg_advisory_unlock_all\b/i;

export const pg: Connector = { isPool, readPoolSize, checkOut, lendClient, routePool, borrowClient, bindLoan, findEvents, watchClient };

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
    if ("query" in pool) {
      patchMethod(pool as { query(config?: string | { text?: string }): unknown }, "query", (query, [config]) =>
        runAsQuery(query, (text) => text === (typeof config === "string" ? config : (config?.text ?? text))));
    }
    patchMethod(pool as { connect(callback?: Callback): Promise<object> }, "connect", (connect, [callback]) => {
      const route = findRoute(pool);
      if (route) return deliverClient(borrowClient(route, findEvents(pool)), callback);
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

function findEvents(source: object): PoolEvents {
  // A wrapper of a pool may have no events.
  const pool = source as Partial<EventEmitter>;
  return {
    hasListeners: () => ["acquire", "release"].some((event) => pool.listenerCount?.(event)),
    emitAcquire: (client) => pool.emit?.("acquire", client),
    emitRelease: (client) => pool.emit?.("release", undefined, client),
  };
}

async function borrowClient(route: Route, events: PoolEvents | undefined): Promise<BorrowedClient> {
  const loan = new Loan(route.resource);
  await route.joinAsBlock();
  return bindLoan(route, loan, events, new BlockInterceptor(route, loan));
}

function bindLoan(route: Route, loan: Loan, poolEvents: PoolEvents | undefined, block?: BlockInterceptor): BorrowedClient {
  const client = route.client() as PgClient & { once(event: string, listener: Callback): unknown };
  const events = new LoanEvents(route, loan, poolEvents);
  const query = (config: string | { text?: string }, ...rest: unknown[]): unknown => {
    const text = typeof config === "string" ? config : (config.text ?? "");
    const isSkipped = events.skips(() => [...split(text)].some((statement) => resetStatement.test(statement)));
    const done = isSkipped ? Promise.resolve() : block?.intercept(text);
    if (!done) return loan.run(() => client.query(config as string, ...(rest as [])));
    const callback = rest.find((argument) => typeof argument === "function") as Callback | undefined;
    return deliverResult(done.then(() => ({ rows: [], fields: [], rowCount: null })), callback);
  };
  // Each `pool.query` listens for errors, which would exceed the limit of listeners. The branch reports a lost connection.
  const once = (event: string, listener: Callback) => (event === "error" ? client : client.once(event, listener));
  // An assignment would reach the real client's setter for `release`.
  const members = Object.getOwnPropertyDescriptors({ query, once, release: () => events.release(view) });
  const view = Object.create(client, members) as BorrowedClient;
  return events.acquire(view);
}

function deliverClient(borrowed: Promise<BorrowedClient>, callback: Callback | undefined): Promise<BorrowedClient> | undefined {
  return deliverResult(borrowed, callback && ((error, client) => callback(error, client, () => (client as BorrowedClient | undefined)?.release())));
}

/** Returns the promise, or passes its result to a callback in the style of pg. */
function deliverResult<T>(promise: Promise<T>, callback: Callback | undefined): Promise<T> | undefined {
  if (!callback) return promise;
  promise.then(
    (result) => queueMicrotask(() => callback(undefined, result)),
    (error: unknown) => queueMicrotask(() => callback(error, undefined)),
  );
  return undefined;
}
