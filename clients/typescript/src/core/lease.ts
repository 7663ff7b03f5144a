/** How a transaction has ended. It is unknown if it is in doubt or heuristic. */
export type Outcome = { kind: "committed" } | { kind: "rolled back" | "unknown"; error: unknown };

/** Returns when the transaction may wait for a pool of that size, which may be unknown. Throws if the transaction has failed. */
export type Admit = (pool: object, size: number | undefined) => Promise<void>;

/** A connection that an adapter has taken from its library. The branch sends BEGIN, PREPARE and ROLLBACK itself. */
export interface Lease {
  /** A connection of the driver, or something that sends all statements to one. */
  readonly connection: object;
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
  open(handle: object, fail: (cause: Error) => Error): unknown;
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
  /** Returns the error that the library throws if the driver reports this error for a COMMIT. */
  wrapError?(error: Error): object | undefined | Promise<object | undefined>;
}
