import { AsyncResource } from "node:async_hooks";
import type { EventEmitter } from "node:events";

import { patchMethod } from "../base/patch.js";
import { Loan } from "../core/borrowers.js";
import { runOutside, runWith } from "../core/context.js";
import type { Route } from "../core/context.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import { endCommand, isMysql, overrideMembers, textOf } from "../mysql/mysql2.js";
import type { Command, Connection } from "../mysql/mysql2.js";
import { Session } from "../mysql/session.js";
import { parseAutocommit, split } from "../mysql/text.js";
import type { Connector } from "./connector.js";
import { LoanEvents } from "./pool-events.js";
import type { PoolEvents } from "./pool-events.js";
import { BlockInterceptor, checkUnjoined, endStatement, findRoute } from "./route.js";

/** A pool of mysql2/promise, whose connections have the type T. */
export interface MysqlPromisePool<T> {
  getConnection(): Promise<T>;
}

/** A pool of mysql2 with callbacks, whose connections have the type T. */
export interface MysqlPool<T> {
  getConnection(callback: (error: Error | null, connection: T) => void): void;
}

interface Pool extends MysqlPool<Connection | undefined> {
  /** A pool with promises wraps this pool. */
  readonly pool?: Pool;
  readonly config?: { readonly connectionLimit?: number };
  releaseConnection(connection: Connection): void;
}

export { isMysql };
export const mysql2: Connector = { isPool, readPoolSize, checkOut, lendClient, routePool, borrowClient, bindLoan, findEvents, watchClient };

function isPool(source: object): boolean {
  const pool = unwrapPool(source as Pool);
  return isMysql(pool) && "promise" in pool && "releaseConnection" in pool;
}

function unwrapPool(source: Pool): Pool {
  return source.pool ?? source;
}

function readPoolSize(pool: Pool): number | undefined {
  return pool.config?.connectionLimit;
}

/** A branch closes its connection after any doubt, so a pool must be able to replace that connection. */
function lendClient(): never {
  throw new TypeError("at MariaDB and MySQL, use a pool of mysql2; a single connection and the packages mysql and mariadb cannot join");
}

async function checkOut(source: Pool, admit: Admit): Promise<Lease> {
  const pool = unwrapPool(source);
  await admit(pool, readPoolSize(pool));
  const connection = await new Promise<Connection>((resolve, reject) => {
    (pool as MysqlPool<Connection>).getConnection((error, lent) => (error ? reject(error) : resolve(lent)));
  });
  return { connection, open: (handle: Connection) => (pool === source ? handle : handle.promise()), release: () => connection.release() };
}

/** `query`, `execute` and the pool with promises all call `getConnection`. */
function routePool(source: Pool): Routing {
  const pool = unwrapPool(source);
  const install = () => {
    patchMethod(pool, "getConnection", (connect, [callback]) => {
      const route = findRoute(pool);
      if (route) {
        borrowClient(route, findEvents(pool)).then(
          (connection) => queueMicrotask(() => callback(null, connection)),
          (error: unknown) => queueMicrotask(() => callback(error as Error, undefined)),
        );
        return;
      }
      // The pool would run the callback in the context of the code that has released a connection.
      connect(AsyncResource.bind((error: Error | null, connection?: Connection) => callback(error, connection && watchClient(pool, connection))));
    });
    // After a connection has closed, this method repeats the request of a waiter, which must not be routed again.
    patchMethod(pool, "releaseConnection", (release) => runOutside(() => runWith({ isAcquiring: true }, release)));
  };
  return { key: pool, install };
}

function watchClient(key: object, connection: Connection): Connection {
  // The join refuses any other connection.
  if (!("addCommand" in connection)) return connection;
  Session.of(connection).checkUnjoined ??= (command) => checkUnjoined(key, () => split(textOf(command) ?? command.query ?? ""));
  return connection;
}

/** Adds the inner transactions that have no BEGIN. XA cannot turn autocommit on again, so the session keeps its setting. */
class AutocommitInterceptor extends BlockInterceptor {
  #isAutocommit = true;
  // No statement has followed the last COMMIT, so a ROLLBACK has nothing to undo.
  #isCommitted = false;

  override intercept(text: string): Promise<unknown> | undefined {
    const [autocommit, end] = [parseAutocommit(text), endStatement.exec(text)];
    if (autocommit !== undefined) return this.#setAutocommit(autocommit);
    if (end?.[1]) return this.#commitBlock();
    if (end) return super.intercept(text) ?? (this.#isCommitted ? Promise.resolve() : undefined);
    this.#isCommitted = false;
    const begun = super.intercept(text);
    // A locking read keeps its locks until the next COMMIT.
    if (!this.#isAutocommit) this.loan.beginTransaction();
    // Programs often read or restore settings after their last COMMIT.
    if (!this.#isAutocommit && !split(text).every((statement) => /^(?:SELECT|SHOW|SET)\b/i.test(statement))) this.#beginBlock();
    return begun;
  }

  async #setAutocommit(isOn: boolean): Promise<void> {
    const commits = isOn && !this.#isAutocommit && this.isOpen;
    this.#isAutocommit = isOn;
    if (commits) await this.#commitBlock();
    else if (isOn && !this.isOpen) this.loan.endTransaction();
  }

  /** Has no effect within a block. An error fails the transaction, and the block's COMMIT reports it. */
  #beginBlock(): void {
    super.intercept("BEGIN")?.catch(() => undefined);
  }

  #commitBlock(): Promise<unknown> | undefined {
    this.#beginBlock();
    this.#isCommitted = true;
    return super.intercept("COMMIT");
  }
}

function findEvents(source: object): PoolEvents {
  const pool = unwrapPool(source as Pool) as Pool & Pick<EventEmitter, "emit" | "listenerCount">;
  return {
    hasListeners: () => ["acquire", "release"].some((event) => pool.listenerCount(event)),
    emitAcquire: (connection) => pool.emit("acquire", connection),
    emitRelease: (connection) => pool.emit("release", connection),
  };
}

async function borrowClient(route: Route, events: PoolEvents | undefined): Promise<Connection> {
  const loan = new Loan(route.resource);
  await route.joinAsBlock();
  return bindLoan(route, loan, events, new AutocommitInterceptor(route, loan));
}

function bindLoan(route: Route, loan: Loan, poolEvents: PoolEvents | undefined, block?: BlockInterceptor): Connection {
  const [connection, events] = [route.client() as Connection, new LoanEvents(route, loan, poolEvents)];
  const addCommand = (command: Command) => {
    const text = textOf(command) ?? "";
    const isSkipped = events.skips(() => "resetConnectionResponse" in command || endStatement.test(text));
    const done = isSkipped ? Promise.resolve() : text && (block?.interceptModes(text) ?? block?.intercept(text));
    if (!done) return loan.run(() => connection.addCommand(command));
    done.then(() => endCommand(command, null), (error: unknown) => endCommand(command, error as Error));
    return command;
  };
  const view: Connection = overrideMembers(connection, { addCommand, release: () => events.release(view) });
  return events.acquire(view);
}
