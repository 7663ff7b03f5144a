// What this package uses of pg (node-postgres). It imports no driver, so the types stand here.
import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";

import type { Library } from "../base/library.js";
import { shareState } from "../base/shared.js";

export const library = {
  title: "pg", packageName: "pg", minimumVersion: "8",
  names: {
    client: [
      "_pulseQueryQueue", "_queryQueue|queryQueue", "_queryable", "_connected", "_ending", "processID", "secretKey",
      "connection.stream", "connection.ssl", "connection.query", "connection.sync", "connection.parsedStatements",
    ],
    connectedClient: ["readyForQuery"],
    events: ["readyForQuery", "commandComplete", "errorMessage", "notice", "parseComplete", "dataRow"],
  },
  optionalNames: {
    client: ["_sentQueryQueue", "_ended", "connection.sslNegotiation"],
    pool: ["options.max", "_clients"],
    query: ["requiresPreparation"],
  },
} satisfies Library;

/** A client of pg, or a wrapper that sends all statements to one such client. */
export interface PgClient {
  query(sql: string, values?: unknown[]): Promise<{ rows: Record<string, unknown>[]; rowCount: number | null }>;
  /** TypeORM's DataSource has `query` too, and is no client. */
  createQueryRunner?: never;
  /** The same holds for Sequelize. */
  getDialect?: never;
}

/** A pool of pg. */
export interface PgPool {
  connect(): Promise<PgClient & { release(destroy?: boolean): void }>;
  readonly totalCount: number;
}

/** The module pg. */
export interface PgModule {
  readonly Client: object;
}

/** pg's Submittable. Every form of `client.query` becomes one. */
export interface Query {
  readonly text?: unknown;
  /** That of a prepared statement, whose text may be left out. */
  readonly name?: string;
  /** pg-query-stream has the text there. */
  readonly cursor?: { readonly text?: unknown; readonly values?: unknown };
  readonly values?: unknown;
  callback?: ((...results: unknown[]) => void) | undefined;
  /** The size of a page, if the query fetches its rows in pages. */
  readonly rows?: unknown;
  /** Reports whether pg's own Query uses the extended protocol. */
  requiresPreparation?(): boolean;
  submit(connection: Connection): unknown;
  handleError(error: Error, connection: Connection): void;
  handleReadyForQuery(connection: Connection): void;
}

/** Emits each message of the server under its name. */
export interface Connection extends EventEmitter {
  readonly stream: Socket;
  readonly ssl: boolean | ConnectionOptions;
  readonly sslNegotiation?: string;
  readonly parsedStatements?: Record<string, string>;
  query(text: string): void;
  sync(): void;
}

/** pg's Client, with its private parts. `isClient` checks those that all versions have. */
export interface Client extends EventEmitter {
  readonly connection: Connection;
  readonly host: string;
  readonly port: number;
  readonly processID: number | null;
  readonly secretKey: number | null;
  readonly readyForQuery?: boolean;
  readonly _queryable: boolean;
  readonly _connected: boolean;
  readonly _ending: boolean;
  readonly _queryQueue?: Query[];
  /** The name of `_queryQueue` in older versions. */
  readonly queryQueue: Query[];
  readonly _sentQueryQueue?: Query[];
  /** Sends the next query if the server is ready. pg calls it after each `query` and each answer. */
  _pulseQueryQueue: (...args: unknown[]) => void;
  query: (...args: unknown[]) => unknown;
  /** A pool sets it at each checkout. */
  release?: (...args: unknown[]) => void;
  getTransactionStatus?(): string | null;
  end(ended: () => void): void;
}

const displayed = shareState<{ queue: Query[]; query: Query }[]>("displayedQueries", []);

/**
 * Puts a query that this package has taken back into the queue, until `client.query` has returned. A tracer such as dd-trace
 * looks for it there, and would otherwise never end its span. pg does not send it, because each pulse withdraws it first.
 */
export function displayQuery(client: Client, query: Query): void {
  const queue = queueOf(client);
  queue.push(query);
  displayed.push({ queue, query });
  void Promise.resolve().then(withdrawQuery);
}

/** Undoes `displayQuery`. */
export function withdrawQuery(): void {
  const entry = displayed.pop();
  if (entry?.queue.includes(entry.query)) entry.queue.splice(entry.queue.indexOf(entry.query), 1);
}

export function queueOf(client: Client): Query[] {
  withdrawQuery();
  return client._queryQueue ?? client.queryQueue;
}

export function textOf({ text, name = "", cursor }: Query, client: Client | undefined): string | undefined {
  const found = text ?? cursor?.text ?? client?.connection.parsedStatements?.[name];
  return typeof found === "string" ? found : undefined;
}

export function parametersOf({ values, cursor }: Query): readonly unknown[] {
  const found = values ?? cursor?.values;
  return Array.isArray(found) ? found : [];
}

/** Reports whether a query is one run of extended-protocol messages, which the server skips after an earlier error. */
export function canPipeline(query: Query): boolean {
  return query.requiresPreparation?.() === true && !query.rows;
}

/** Reports whether an object has the parts of pg's Client that the guard needs. */
export function isClient(value: object): value is Client {
  const client = value as Partial<Omit<Client, "connection">> & { connection?: Partial<Connection> };
  return (
    typeof client._pulseQueryQueue === "function" && typeof client._queryable === "boolean" &&
    Object.hasOwn(client, "connection") && typeof client.connection?.stream?.destroy === "function" &&
    Array.isArray(queueOf(value as Client))
  );
}

/** Completes a query with an empty result, and sends nothing. Statements that are already on their way arrive first. */
export function answerLocally(query: Query, { connection }: Client): void {
  setImmediate(() => {
    query.handleReadyForQuery(connection);
  });
}
