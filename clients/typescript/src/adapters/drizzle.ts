import type { PgClient } from "../pg.js";
import { alreadyBegun, checkParts, wrongDriver } from "./lease.js";
import type { Lease } from "./lease.js";
import { checkOut, isPool, lendClient } from "./pg.js";

/** A database of Drizzle, whose transactions have the type T. */
export interface DrizzleSource<T> {
  readonly $with: unknown;
  transaction(run: (tx: T) => Promise<never>): unknown;
}

interface Drizzle {
  readonly session: Session;
}

interface Session {
  client: PgClient;
  logger?: object;
  transaction<T>(run: (tx: unknown) => T): Promise<T>;
}

function kindOf(value: object): unknown {
  return (value.constructor as unknown as Record<symbol, unknown> | undefined)?.[Symbol.for("drizzle:entityKind")];
}

export function isDrizzle(source: object): source is Drizzle {
  return kindOf(source) !== undefined;
}

export function adaptDrizzle(db: Drizzle): Lease | Promise<Lease> {
  if (kindOf(db) === "NodePgTransaction") throw alreadyBegun("Drizzle", "the database");
  if (kindOf(db) !== "NodePgDatabase") throw wrongDriver("Drizzle", kindOf(db), "drizzle-orm/node-postgres");
  checkParts("Drizzle", db, "session");
  checkParts("Drizzle", db.session, "client", "logger", "transaction");
  const { client } = db.session;
  const open = (handle: PgClient) => createTransaction(db.session, handle);
  return isPool(client) ? checkOut(client).then((lease) => ({ ...lease, open })) : { ...lendClient(client), open };
}

/** Only `transaction` makes Drizzle's object, so it runs once on a client that sends nothing. The object stays usable. */
async function createTransaction(original: Session, handle: PgClient): Promise<unknown> {
  const session = Object.create(original) as Session;
  session.client = { query: () => Promise.resolve({ rows: [], rowCount: 0 }) };
  session.logger = { logQuery: () => undefined };
  const tx = await session.transaction((tx) => tx);
  if ((tx as Partial<Drizzle>).session !== session) throw new TypeError("this version of Drizzle cannot join; update gavel");
  session.client = handle;
  delete session.logger;
  return tx;
}
