// What this package uses of mysql2. It imports no driver, so the types stand here.
import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";

import type { Library } from "../base/library.js";

export const library = {
  title: "mysql2", packageName: "mysql2", minimumVersion: "3",
  names: {
    connection: ["addCommand", "_command", "stream", "config", "constructor.createQuery"],
  },
} satisfies Library;

/** The flags in the status of a result. */
export const serverStatus = { inTransaction: 1, autocommit: 2 };
const multiStatementsFlag = 0x1_0000;

/** An error of the server has a number. After a fatal error, the connection is unusable. */
export interface DriverError extends Error {
  errno?: number;
  sqlState?: string;
  fatal?: boolean;
}

export type Callback = (error: DriverError | null, ...results: unknown[]) => void;

/** Each call of a connection becomes a command, which emits "end" after its last response. `execute` becomes two commands. */
export interface Command extends EventEmitter {
  readonly sql?: string;
  readonly statement?: { readonly query: string };
  /** The values of a prepared statement. The text of any other command includes its values. */
  readonly parameters?: unknown;
  /** The text of a command that only prepares. */
  readonly query?: string;
  /** Without it, the command emits its rows and its error. */
  onResult?: Callback | undefined;
}

/** A connection of the API with callbacks. The API with promises wraps it. */
export interface Connection extends EventEmitter {
  readonly stream: Socket;
  readonly config: { readonly stream?: unknown; readonly clientFlags: number };
  readonly _command: object | null;
  /** mysql2 replaces it when the connection closes. */
  addCommand: (command: Command) => Command;
  prepare(options: unknown, callback: Callback): Command;
  promise(): object;
  pause(): void;
  resume(): void;
  release(): void;
  destroy(): void;
}

export interface ConnectionClass {
  new (options: { config: object }): Connection;
  createQuery(options: object, values: undefined, callback: Callback, config: object): Command;
}

/** Reports whether an object is a connection or pool of mysql2, or of the packages mysql and mariadb. */
export function isMysql(value: object): boolean {
  return "escapeId" in value;
}

export function allowsSeveralStatements({ config }: Connection): boolean {
  return (config.clientFlags & multiStatementsFlag) !== 0;
}

export function errorNumber(error: unknown): number {
  return (error as DriverError).errno ?? 0;
}

/** Returns the text that a command runs. */
export function textOf({ sql, statement }: Command): string | undefined {
  return sql ?? statement?.query;
}

/** Reports whether a command runs or prepares a text. */
export function hasText(command: Command): boolean {
  return (textOf(command) ?? command.query) !== undefined;
}

/** Reports whether a command only closes a prepared statement. Such a command has no response. */
export function isStatementClose(command: Command): boolean {
  return "id" in command && !hasText(command);
}

/** Reports whether a command is `changeUser` or `reset`. The server then rolls back, and begins a new session. */
export function isReset(command: Command): boolean {
  return "currentConfig" in command || "resetConnectionResponse" in command;
}

/** Reports whether mysql2 has ended a command, because its statement could not be prepared. */
export function isSkipped(command: Command): boolean {
  return Object.hasOwn(command, "start");
}

/** Ends a command without the server. */
export function endCommand(command: Command, error: Error | null): void {
  process.nextTick(() => {
    if (isSkipped(command)) return;
    if (!error) command.onResult?.(null, { fieldCount: 0, affectedRows: 0, insertId: 0, info: "", warningStatus: 0 });
    else if (command.onResult) command.onResult(error);
    // The transaction reports the error too, so it need not end the process.
    else if (command.listenerCount("error") > 0) command.emit("error", error);
    command.emit("end");
  });
}

/** Returns a view of a connection. The driver's methods run on the view, so they use the replaced members too. */
export function overrideMembers(connection: Connection, members: object): Connection {
  return new Proxy(connection, { get: (target, key): unknown => Reflect.get(Object.hasOwn(members, key) ? members : target, key) });
}
