import { checkNames, unsupportedVersion } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import type { Admit, Lease } from "../core/lease.js";
import type { Routing } from "../core/policy.js";
import { alreadyBegun, catchError, wrongDriver } from "./errors.js";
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

function checkDrizzle(db: Drizzle): void {
  if (readEntityKind(db) === "PgDatabase") throw unsupportedVersion(library, "NodePgDatabase");
  if (readEntityKind(db) === "NodePgTransaction") throw alreadyBegun("Drizzle", "the database");
  if (readEntityKind(db) !== "NodePgDatabase") throw wrongDriver("Drizzle", readEntityKind(db), "drizzle-orm/node-postgres");
  checkNames(library, "database", db);
}

export function routeDrizzle(db: Drizzle): Routing {
  checkDrizzle(db);
  const { session } = db;
  if (!pg.isPool(session.client)) throw new TypeError("Drizzle can be registered only with a pool; pass it to tx.join instead");
  const routing = pg.routePool(session.client);
  const install = () => {
    // The adapter's own sessions inherit from this session, so the database gets the wrapper.
    patchMethod(db, "transaction", (transaction, [run]) => transaction(markLocal([db], run)));
    routing.install();
  };
  return { key: routing.key, install };
}

export function adaptDrizzle(db: Drizzle, admit: Admit): Lease | Promise<Lease> {
  checkDrizzle(db);
  const { client } = db.session;
  const open = (handle: object) => createTransaction(db.session, handle);
  const wrapError = async (error: Error) => {
    const failing = (await open({ query: () => Promise.reject(error) })) as { execute(sql: string): PromiseLike<unknown> };
    return await catchError(failing.execute("commit"));
  };
  const extend = (lease: Lease) => ({ ...lease, open, wrapError });
  return pg.isPool(client) ? pg.checkOut(client, admit).then(extend) : extend(pg.lendClient(client));
}

/** Only `transaction` makes Drizzle's object, so it runs once on a client that sends nothing. The object stays usable. */
async function createTransaction(original: Session, handle: object): Promise<unknown> {
  const session = Object.create(original) as Session;
  session.client = { query: () => Promise.resolve({ rows: [], rowCount: 0 }) };
  session.logger = { logQuery: () => undefined };
  const tx = await session.transaction((tx) => tx);
  if ((tx as Partial<Drizzle>).session !== session) throw unsupportedVersion(library, "reusable session");
  session.client = handle;
  delete session.logger;
  return tx;
}
