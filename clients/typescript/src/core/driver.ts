// What the core needs of a database. postgres/branch.ts and mysql/branch.ts implement and explain the steps of a branch.
import type { BranchAnswer, Evidence, Grant } from "../transport/api.js";
import type { DelegateVote } from "../transport/service.js";
import type { Admit, Lease, Outcome } from "./lease.js";

/** How long a server may take for a cancel request or a ROLLBACK, in milliseconds. */
export const cleanupTimeout = 5000;

/** The work of one transaction on one connection. */
export interface Branch {
  readonly resource: string;
  readonly lease: Lease;
  readonly evidence: Evidence | undefined;
  /** The coordinator validates a prepared serializable branch by this value. */
  readonly mark: string | undefined;
  readonly isReader: boolean;
  readonly working: string;
  readonly statementError: Error | undefined;
  /** The branch can be prepared only if it has had its name from the start. */
  readonly needsName?: boolean;
  /** The branch can become the delegate, so it needs no name while it is alone. It is set before `begin` enlists the branch. */
  readonly mayDelegate?: boolean;
  /** The branch is a `Delegate` that the transaction may choose at its commit. */
  readonly shouldDelegate?: boolean;
  /** The branch has begun, and `commitPlainly` would be unsafe at its server. */
  readonly needsTwoPhases?: boolean;
  /** The prepared branch stays on its connection. `release` rolls it back after a rollback, and detaches it otherwise. */
  readonly isAttached?: boolean;
  begin(enlist: () => Promise<unknown> | undefined): Promise<void>;
  assign(answer: BranchAnswer): void;
  /** Returns the lease's connection, bound to this branch. */
  handle(): object;
  /** Returns the driver's connection below all libraries, bound to this branch. */
  client(): object;
  /** Binds a library's wrapper of that connection to this branch. */
  bind?<T extends object>(wrapper: T): T;
  /** Runs a statement as if the program had sent it. */
  execute(statement: string): Promise<unknown>;
  /** Returns the isolation level at which the branch runs. */
  readIsolation?(): Promise<string | undefined>;
  /** Checks the deferred constraints, and leaves them deferred. */
  checkConstraints(): Promise<unknown>;
  /** Takes the result of `encodeMessage`. Throws a TypeError at once if the branch cannot publish. */
  publish(message: unknown[]): Promise<unknown>;
  drain(): Promise<unknown>;
  /** Reports whether the branch has proved that it wrote nothing. It follows the program's last statement. */
  hasOnlyRead?(): Promise<boolean>;
  prepare(): Promise<void>;
  commitPlainly(): Promise<void>;
  /**
   * Commits an attached branch that the coordinator has released, and reports whether the branch has committed. A slow commit
   * continues in the background. `release` then returns at once, and the connection goes back when the server has responded.
   */
  commitAttached?(): Promise<boolean>;
  finish(): Promise<void>;
  release(outcome: Outcome): Promise<void>;
}

/** The vote of a delegate. With a No, `refusal` may have the database's error for the program. */
export type DelegateEnd = Omit<DelegateVote, "branch"> & { refusal?: Error };

/** A branch that is never prepared. It commits with a marker, which decides the transaction: see delegate.ts of each database. */
export interface Delegate extends Branch {
  /** Throws unless the open transaction is the whole branch. It precedes `prepare` at all branches. */
  checkGuard?(): Promise<void>;
  /** Inserts the marker, unless the COMMIT's message can do that. It is called at most once. The branch can still roll back afterwards. */
  insertMarker?(grant: Grant): Promise<void>;
  /** After this call, only the coordinator can tell the outcome. */
  commitWithMarker(grant: Grant): Promise<DelegateEnd>;
}

/** Connects the core to the layers above it. */
export interface Driver<State> {
  /** The SQLSTATEs for a COMMIT that the guard has stopped, and for a branch that the program has ended. */
  readonly sqlstates: { readonly strayCommit: string; readonly endedInBlock: string };
  /** Takes a connection from what the program has passed to `join`. Throws a TypeError at once for what cannot join. */
  leaseConnection(source: unknown, transaction: object, admit: Admit): Lease | Promise<Lease>;
  createBranch(resource: string, lease: Lease, state: State): Branch;
}
