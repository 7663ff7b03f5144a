import { checkNames, unsupportedVersion } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { runOpening } from "../core/helpers.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/registry.js";
import type { Connector } from "./connector.js";
import { alreadyBegun, catchError, wrongDriver } from "./errors.js";
import { mysql2 } from "./mysql2.js";
import { pg } from "./pg.js";
import { markLocal } from "./route.js";

export const library = {
  title: "Drizzle", packageName: "drizzle-orm", minimumVersion: "0.45",
  names: {
    database: ["session.client", "session.logger", "session.transaction"],
  },
} satisfies Library;

/** A database of Drizzle, whose transactions have the type T. */
export interface DrizzleSource<T> {
  readonly $with: unknown;
  transaction(run: (tx: T) => Promise<never>): unknown;
}

interface Drizzle {
  readonly session: Session;
  transaction(run: () => unknown): unknown;
}

interface Session {
  client: object;
  logger?: object;
  transaction<T>(run: (tx: unknown) => T, config?: object): Promise<T>;
}

function readEntityKind(value: object): unknown {
  return (value.constructor as unknown as Record<symbol, unknown> | undefined)?.[Symbol.for("drizzle:entityKind")];
}

export function isDrizzle(source: object): source is Drizzle {
  return readEntityKind(source) !== undefined;
}

function checkDrizzle(db: Drizzle): Connector {
  const kind = String(readEntityKind(db));
  if (kind === "PgDatabase") throw unsupportedVersion(library, "NodePgDatabase");
  if (["NodePgTransaction", "MySql2Transaction"].includes(kind)) throw alreadyBegun("Drizzle", "the database");
  const connector = { NodePgDatabase: pg, MySql2Database: mysql2 }[kind];
  if (!connector) throw wrongDriver("Drizzle", kind, "drizzle-orm/node-postgres or drizzle-orm/mysql2");
  checkNames(library, "database", db);
  return connector;
}

export function routeDrizzle(db: Drizzle): Routing {
  const connector = checkDrizzle(db);
  const { session } = db;
  if (!connector.isPool(session.client)) throw new TypeError("Drizzle can be registered only with a pool; pass it to tx.join instead");
  const routing = connector.routePool(session.client);
  const install = () => {
    // The adapter's own sessions inherit from this session, so the database gets the wrapper.
    patchMethod(db, "transaction", (transaction, [run]) => runOpening(() => transaction(markLocal([db], run))));
    routing.install();
  };
  return { ...routing, install };
}

export function adaptDrizzle(db: Drizzle, admit: Admit): Lease | Promise<Lease> {
  const connector = checkDrizzle(db);
  const { client } = db.session;
  const open = (handle: object) => createTransaction(db.session, handle);
  const wrapError = async (error: Error) => {
    const failing = (await open({ query: () => Promise.reject(error) })) as { execute(sql: string): PromiseLike<unknown> };
    return await catchError(failing.execute("commit"));
  };
  const extend = (lease: Lease): Lease =>
    ({ ...lease, open: (handle, fail) => open(lease.isLent ? handle : (lease.open(handle, fail) as object)), wrapError });
  return connector.isPool(client) ? connector.checkOut(client, admit).then(extend) : extend(connector.lendClient(client));
}

/** Only `transaction` makes Drizzle's object, so it runs once on a client that sends nothing. The object stays usable. */
async function createTransaction(original: Session, handle: object): Promise<unknown> {
  const session = Object.create(original) as Session;
  // The result suits both drivers.
  session.client = { query: () => Promise.resolve(Object.assign([{}], { rows: [], rowCount: 0 })) };
  session.logger = { logQuery: () => undefined };
  const tx = await session.transaction((tx) => tx);
  if ((tx as Partial<Drizzle>).session !== session) throw unsupportedVersion(library, "reusable session");
  session.client = handle;
  delete session.logger;
  return tx;
}
