import { emitWarning } from "../base/errors.js";
import { checkNames } from "../base/library.js";
import { endsWithin } from "../base/time.js";
import { runOutside } from "../core/context.js";
import { cleanupTimeout } from "../core/driver.js";
import { STANDBY_WAIT_ROUTINE } from "./branch-sql.js";
import { cancelStatement } from "./cancel.js";
import { library, queueOf } from "./pg.js";
import type { Client, Connection, Query } from "./pg.js";
import { PlanCache } from "./plans.js";
import { inlineValues } from "./statements.js";
import type { Statement } from "./statements.js";

// How long a statement may go on before the first cancel request, and before the last. Most end within the first.
const firstCancel = 50;
const lastCancel = 1600;
const prefixResponses = ["closeComplete", "parseComplete", "bindComplete", "dataRow", "commandComplete"];

/** What the server has answered to one query, which may have several statements. */
export interface Report {
  /** The command tag of each statement that has completed. */
  readonly tags: string[];
  /** Warnings, by the index of their statement. */
  readonly warnings: Map<number, string>;
  /** The warning that a commit has stopped waiting for its synchronous standby. */
  standbyWarning?: string;
  /** The rows of all statements as text. Only `run` gathers them. */
  readonly rows: (string | null)[][];
  /** How many statements of the query's prefix have not completed. */
  prefixLeft: number;
  error?: Error;
}

/** One client of pg, as the server sees it: one query at a time, its answers, and the end of the connection. */
export class Session {
  /** The transaction status: I for none, T for open, E for failed. It may be unknown before the first query. */
  status: string | undefined;
  /** Whether SQL in this database can write elsewhere, once a branch has checked that. */
  callsOut: boolean | undefined;
  readonly plans: PlanCache;
  readonly #client: Client;
  readonly #pulse: (...args: unknown[]) => void;
  readonly #ended: Promise<unknown>;
  readonly #sent = new WeakSet<Query>();
  // The messages that pg itself listens for. They are unknown if the client joins before it has connected.
  readonly #events: object | undefined;
  #isSupported = false;
  #lost: Error | undefined;
  #report: Report | undefined;
  #waiting: (() => void)[] = [];

  /** `onLoss` reports whether a transaction has taken note of the error. */
  constructor(client: Client, onLoss: (error: Error) => boolean) {
    this.#client = client;
    if (client._connected) this.#events = Object.fromEntries(client.connection.eventNames().map((name) => [name, true]));
    this.plans = new PlanCache(client.connection);
    this.#pulse = client._pulseQueryQueue.bind(client);
    this.status = client.getTransactionStatus?.() ?? undefined;
    for (const query of queueOf(client)) this.#sent.add(query);
    this.#observeConnection(client.connection);
    const lose = (error: Error) => {
      const expected = this.#lost !== undefined;
      this.#lost ??= error;
      this.#wakeWaiters();
      return expected || onLoss(error);
    };
    // A pool removes its listener from a client that is checked out, and an event without one ends the process.
    client.prependListener("error", (error: Error) => {
      if (!lose(error) && client.listenerCount("error") === 1) emitWarning("a client of pg lost its connection", error);
    });
    this.#ended = new Promise((resolve) => client.once("end", resolve)).then(() => lose(createClosedError()));
  }

  /** Why the connection is unusable, if it is. */
  get lost(): Error | undefined {
    if (this.#client._ending || !this.#client._queryable) this.#lost ??= createClosedError();
    return this.#lost;
  }

  /** Throws if pg lacks a required name. It must not run in the callback of `connect`, where the client is incomplete. */
  checkVersion(): void {
    if (this.#isSupported) return;
    checkNames(library, "client", this.#client);
    if (this.#client._connected) checkNames(library, "connectedClient", this.#client);
    if (this.#events) checkNames(library, "events", this.#events);
    this.#isSupported = true;
  }

  /** Removes the queries from the client's queue that the program has added since the last call, and returns them. */
  takeArrivals(): Query[] {
    const queue = queueOf(this.#client);
    const first = queue.findIndex((query) => !this.#sent.has(query));
    return first < 0 ? [] : queue.splice(first);
  }

  /** Leaves a query to pg. It runs after the next `pulse`. */
  pass(query: Query): void {
    this.#sent.add(query);
    queueOf(this.#client).push(query);
  }

  pulse(...args: unknown[]): void {
    this.#pulse(...args);
    if (this.isIdle) this.#wakeWaiters();
  }

  /** Waits until the server has answered all queries, or the connection is lost. */
  async idle(): Promise<void> {
    if (!this.isIdle) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  /**
   * Sends a query on the idle session, and waits for its last answer. If the query `canPipeline`, it may have a prefix:
   * statements that run first in the same round trip. After an error in the prefix, the server skips the query.
   */
  send(query: Query, prefix: Statement[] = [], rows: Report["rows"] = []): Promise<Report> {
    const report: Report = { tags: [], warnings: new Map(), rows, prefixLeft: prefix.length };
    return new Promise((resolve) => {
      this.#waiting.push(() => {
        this.#report = undefined;
        if (this.#lost) report.error ??= this.#lost;
        resolve(report);
      });
      if (this.lost) {
        query.handleError(this.lost, this.#client.connection);
        this.#wakeWaiters();
        return;
      }
      if (prefix.length > 0) addPrefix(query, () => this.plans.encode(prefix));
      this.#report = report;
      this.pass(query);
      this.pulse();
    });
  }

  /** Sends statements in one round trip. The program's type parsers and query timeout do not apply to them. */
  run(...statements: Statement[]): Promise<Report> {
    const rows: Report["rows"] = [];
    const ignore = () => undefined;
    const query = {
      submit: (connection: Connection) => {
        if (this.plans.isEnabled && statements.some((statement) => typeof statement !== "string")) {
          connection.stream.cork();
          connection.stream.write(this.plans.encode(statements));
          connection.sync();
          connection.stream.uncork();
        } else {
          connection.query(statements.map(inlineValues).join("; "));
        }
      },
      handleDataRow: ({ fields }: { fields: (string | null)[] }) => rows.push(fields),
      handleRowDescription: ignore, handleCommandComplete: ignore, handleEmptyQuery: ignore,
      handleError: ignore, handleReadyForQuery: ignore,
    };
    return this.send(query, [], rows);
  }

  /** Ends the running statement, or else the connection. A request that arrives before its statement has no effect. */
  async interrupt(): Promise<void> {
    try {
      for (let wait = firstCancel; !(await endsWithin(wait, this.idle())); wait *= 2) {
        if (wait > lastCancel) throw new Error("the statement is still running, or a cursor is open");
        await cancelStatement(this.#client, AbortSignal.timeout(cleanupTimeout));
      }
    } catch (error) {
      await this.close("a statement could not be cancelled", error);
    }
  }

  /** Is `disconnect` with a warning. */
  async close(why: string, cause: unknown): Promise<void> {
    if (!this.lost) emitWarning(`${why}, so its connection was closed`, cause);
    await this.disconnect();
  }

  /** Closes the connection, so the server rolls back. Pools notice that before they lend it again. */
  async disconnect(): Promise<void> {
    this.#lost ??= createClosedError();
    const { stream } = this.#client.connection;
    const wasOpen = !stream.destroyed;
    this.#client.end(() => undefined);
    stream.destroy();
    this.#wakeWaiters();
    if (wasOpen) await endsWithin(cleanupTimeout, this.#ended);
    // In older versions of pg, the program's own `end` would otherwise wait for an event that has passed.
    if (!("_ended" in this.#client)) Object.assign(this.#client.connection, { _connecting: false });
  }

  #observeConnection(connection: Connection): void {
    connection.prependListener("readyForQuery", ({ status }: { status: string }) => (this.status = status));
    connection.prependListener("commandComplete", ({ text }: { text: string }) => this.#report?.tags.push(text));
    connection.prependListener("errorMessage", (error: Error) => {
      if (this.#report) this.#report.error ??= error;
    });
    connection.on("notice", ({ code = "", message = "", routine }: { code?: string; message?: string; routine?: string }) => {
      if (code.startsWith("01")) this.#report?.warnings.set(this.#report.tags.length, message);
      if (this.#report && routine === STANDBY_WAIT_ROUTINE) this.#report.standbyWarning = message;
    });
    // pg would take the responses to a prefix for the responses to its query.
    const deliver = connection.emit.bind(connection);
    connection.emit = (event: string, ...message: unknown[]) => {
      if (!this.#report?.prefixLeft) return deliver(event, ...message);
      if (event === "commandComplete") this.#report.prefixLeft--;
      return prefixResponses.includes(event) || deliver(event, ...message);
    };
    // A socket keeps the context in which it was opened. Callbacks of later work must not inherit an ended transaction.
    const emit = connection.stream.emit.bind(connection.stream) as (...event: unknown[]) => boolean;
    connection.stream.emit = (...event: unknown[]) => runOutside(() => emit(...event));
  }

  get isIdle(): boolean {
    const client = this.#client;
    const isReady = client.readyForQuery === true && queueOf(client).length === 0 && !client._sentQueryQueue?.length;
    return isReady || this.#lost !== undefined;
  }

  #wakeWaiters(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** Makes a query send statements before its own messages, in the same write. */
function addPrefix(query: Query, encodePrefix: () => Buffer): void {
  const submit = query.submit.bind(query);
  query.submit = (connection, ...rest) => {
    query.submit = submit;
    connection.stream.cork();
    try {
      connection.stream.write(encodePrefix());
      const invalid = submit(connection, ...rest) as Error | null;
      if (!invalid) return;
      // pg has sent nothing for the query, but the prefix needs its Sync.
      query.handleReadyForQuery = () => query.handleError(invalid, connection);
      connection.sync();
    } finally {
      connection.stream.uncork();
    }
  };
}

function createClosedError(): Error {
  return new Error("the connection is closed");
}
