import type { PgClient } from "../postgres/pg.js";

/** How a transaction has ended. It is unknown if it is in doubt or heuristic. */
export type Outcome = { kind: "committed" } | { kind: "rolled back" | "unknown"; error: unknown };

/** Returns when the transaction may wait for a pool of that size, which may be unknown. Throws if the transaction has failed. */
export type Admit = (pool: object, size: number | undefined) => Promise<void>;

/** A connection that an adapter has taken from its library. The branch sends BEGIN, PREPARE and ROLLBACK itself. */
export interface Lease {
  /** A client of pg, or something that sends all statements to one. */
  readonly connection: PgClient;
  /** The program holds the client, and may use it without the handle. */
  readonly isLent?: boolean;
  /**
   * The library has sent BEGIN, and will send COMMIT or ROLLBACK in the context of `release`, or in a context whose
   * `ending` is this lease. The guard answers that statement.
   */
  readonly isBegun?: boolean;
  /** The isolation level that the library is configured with. */
  readonly isolation?: string | undefined;
  /** Returns the library's transaction object. The handle is the connection, bound to the branch. */
  open(handle: PgClient, fail: (cause: Error) => Error): unknown;
  /** Runs the library's hooks before any branch is prepared. An error rolls back. */
  beforeCommit?(): Promise<void>;
  /** Gives the connection back. It is outside a transaction, or broken. */
  release?(outcome: Outcome, isBroken: boolean): unknown;
  /** Returns the library's hooks for an outcome. They run when all connections are released. */
  hooksAfter?(outcome: Outcome): (() => unknown)[];
  /** Reports whether the program may have a hook that waits for the outcome. */
  hasHooks?(): boolean;
  /** Receives the server's error for PREPARE or COMMIT, before `release`. */
  onCommitError?(error: Error | undefined): void;
  /** If set, the guard answers the library's last statement with this error. */
  commitError?: Error | undefined;
  /** Returns the error that the library throws if pg reports this error for a COMMIT. */
  wrapError?(error: Error): object | undefined | Promise<object | undefined>;
}

/** Reports whether a value is an instance of a class with this name. No library is imported for `instanceof`. */
export function isInstance(value: unknown, name: string): boolean {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value) as { constructor?: { name?: unknown } } | null;
  return prototype !== null && (prototype.constructor?.name === name || isInstance(prototype, name));
}

/** Refuses a library whose database or driver is another one. */
export function wrongDriver(library: string, got: unknown, use: string): TypeError {
  return new TypeError(
    `${library} can join only with PostgreSQL and ${use} (got ${String(got)}); MariaDB and MySQL need the SDK for Go`,
  );
}

/** Refuses a transaction that the library would commit. */
export function alreadyBegun(library: string, use: string): TypeError {
  return new TypeError(`a transaction of ${library} cannot join; join ${use}, and use the transaction that join returns`);
}

const minimumVersions = { Drizzle: "0.45", Knex: "3", Kysely: "0.28", Prisma: "7", Sequelize: "6", TypeORM: "0.3" };
type Library = keyof typeof minimumVersions;

export function unsupportedVersion(library: Library, missing: string): TypeError {
  return new TypeError(
    `this version of ${library} cannot join, because it has no ${missing}: install ${library} ${minimumVersions[library]} ` +
      "or newer; docs/reference/libraries.md lists the tested versions",
  );
}

/** Returns the error of a query that must fail. */
export function errorOf(query: PromiseLike<unknown>): PromiseLike<object | undefined> {
  return query.then(() => undefined, (error: unknown) => error as object);
}

/** Refuses a version of a library that lacks a private part which its adapter uses. */
export function checkParts(library: Library, owner: object, ...parts: string[]): void {
  const missing = parts.find((part) => !(part in owner));
  if (missing) throw unsupportedVersion(library, missing);
}
