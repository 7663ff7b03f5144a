import { emitWarning } from "../base/errors.js";
import { checkNames } from "../base/library.js";
import { shareState } from "../base/shared.js";
import { endsWithin } from "../base/time.js";
import { currentContext, runIn, runOutside } from "../core/context.js";
import { cleanupTimeout } from "../core/driver.js";
import type { BranchAnswer } from "../transport/api.js";
import * as text from "./branch-sql.js";
import { endCommand, errorNumber, hasText, isReset, library } from "./mysql2.js";
import type { Command, Connection, ConnectionClass, DriverError } from "./mysql2.js";
import { createError, Server } from "./server.js";
import { fillText } from "./text.js";

const sessions = shareState("mysql.sessions", new WeakMap<Connection, Session>());
// They replace the program's options for results.
const asStrings = { rowsAsArray: true, nestTables: false, typeCast: (field: { string(): string }) => field.string() };

/** A branch, as its session sees it. */
export interface Owner {
  accept(command: Command): void;
  lose(error: Error): void;
}

/** One connection of mysql2. The object stays with the connection, and caches the facts about its server. */
export class Session {
  owner: Owner | undefined;
  /** Why the connection is unusable, if it is. */
  lost: Error | undefined;
  /** For a connection of a registered pool: returns the error for a command that must not run without a branch. */
  checkUnjoined: ((command: Command) => Error | undefined) | undefined;
  /** The database has opted in, and the account can write a durable marker. */
  mayDelegate = false;
  /** No transaction is open, and autocommit is on. Any command resets the flag. */
  isIdle = false;
  readonly #connection: Connection;
  readonly #sent = new WeakSet<Command>();
  #server: Server | undefined;
  #identifiedAt = -Infinity;
  // The SET statements of this package that the server has certainly counted.
  #ownSets = 0;
  #abortCommand: ((error: Error) => void) | undefined;

  static of(connection: Connection): Session {
    const session = sessions.get(connection) ?? new Session(connection);
    sessions.set(connection, session);
    return session;
  }

  private constructor(connection: Connection) {
    if (!("promise" in connection)) throw new TypeError("the packages mysql and mariadb cannot join; use mysql2");
    checkNames(library, "connection", connection);
    this.#connection = connection;
    const addCommand = connection.addCommand.bind(connection);
    connection.addCommand = (command) => (this.#divertCommand(command) ? command : addCommand(command));
    connection.on("error", (error: Error) => this.#recordLoss(error));
    connection.stream.once("close", () => this.#recordLoss(new Error("the connection is closed")));
    // A socket keeps the context in which it was opened. Callbacks of later work must not inherit an ended transaction.
    const emit = connection.stream.emit.bind(connection.stream) as (...event: unknown[]) => boolean;
    connection.stream.emit = (...event: unknown[]) => runOutside(() => emit(...event));
  }

  get server(): Server {
    if (!this.#server) throw new Error("the server is not identified");
    return this.#server;
  }

  get isBusy(): boolean {
    return this.#abortCommand !== undefined;
  }

  /**
   * Sends one command, and waits for its end. Its callback and its listeners run in the current context. `onError` returns
   * the error that they get.
   */
  send(command: Command, onError: (error: DriverError) => Error): Promise<void> {
    const [context, { onResult }, emit] = [currentContext(), command, command.emit.bind(command)];
    let hasFailed = false;
    const report = (error: DriverError) => {
      hasFailed = true;
      if (text.CONFLICTS.includes(errorNumber(error))) error.sqlState = "40001";
      if (error.fatal) this.#recordLoss(error);
      return onError(error);
    };
    command.onResult &&= (error, ...results) => runIn(context, () => onResult?.call(command, error && report(error), ...results));
    command.emit = (event: string, ...values: unknown[]) =>
      runIn(context, () => (event === "error" ? emit(event, report(values[0] as Error)) : emit(event, ...values)));
    return new Promise((resolve) => {
      const end = () => {
        command.off("end", end);
        this.#abortCommand = undefined;
        resolve();
      };
      command.prependListener("end", end);
      // mysql2 does not end a command whose connection is lost.
      this.#abortCommand = (error) => {
        if (!hasFailed) endCommand(command, error);
        end();
      };
      this.#sent.add(command);
      if (this.lost) this.#abortCommand(this.lost);
      else this.#connection.addCommand(command);
    });
  }

  /** Runs one statement of this package. The program's query format and type casts do not apply. */
  run(sql: string): Promise<unknown> {
    const result = runQuery(this.#connection, sql, (command) => void this.send(command, (error) => error));
    if (sql.startsWith("SET ")) result.then(() => this.#ownSets++, (error: unknown) => errorNumber(error) === text.IN_TRANSACTION && this.#ownSets++);
    return result;
  }

  /** Runs a statement, and reports false if it fails with one of these error numbers. */
  async tryRun(sql: string, ...numbers: number[]): Promise<boolean> {
    try {
      await this.run(sql);
      return true;
    } catch (error) {
      if (numbers.includes(errorNumber(error))) return false;
      throw error;
    }
  }

  /** Reports whether the cached facts are recent, and fit a branch that may be prepared. */
  isIdentified(branch: BranchAnswer | undefined): boolean {
    return performance.now() - this.#identifiedAt < text.IDENTITY_MILLIS && (!branch || this.server.isRegistered(branch));
  }

  /** Reads the facts. Only a branch that may be prepared needs gavel's tables. It fails within a transaction. */
  identify(branch: BranchAnswer | undefined): Promise<void> {
    return this.#loadFacts(branch, async () => {
      if (!branch) return await (this.mayDelegate ? this.#readIdentityIfAny() : this.#readRow(text.READ_SERVER));
      const row = await this.#readIdentity().catch((error: unknown) => this.explainSetup(error));
      if (row.length === 0) throw await this.#createSetupError("the table gavel.identity is empty");
      return row;
    });
  }

  /** Finds out whether the connection may be a delegate, unless the facts are recent or its last branch needed no tables of gavel. */
  async probe(): Promise<void> {
    if (!this.isIdentified(undefined) && this.#server?.hasIdentity !== false) await this.#loadFacts(undefined, () => this.#readIdentityIfAny());
  }

  /** Makes the next branch read all facts again. */
  forgetIdentity(): void {
    this.mayDelegate = false;
    this.#identifiedAt = -Infinity;
  }

  /** Returns the flags of `serverStatus`. */
  async readStatus(): Promise<number> {
    return ((await this.run("DO 0")) as { serverStatus: number }).serverStatus;
  }

  /** Reads the settings again within a branch. Throws if the session or the database has changed. */
  async refresh(): Promise<void> {
    this.#server = this.server.update(await this.#readRow(text.READ_SERVER));
  }

  /** Reads the level of the session's next transaction. The variable's name depends on the server. */
  async readIsolation(): Promise<string | undefined> {
    return (await this.#readRow("SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')"))[1];
  }

  /** Counts the session's BEGIN, COMMIT, ROLLBACK and DDL statements, including those that have failed in a procedure. */
  async countBoundaries(query = text.COUNT_ENDS): Promise<number> {
    const rows = await this.run(query);
    return (rows as string[][]).reduce((sum, [, count]) => sum + Number(count), 0);
  }

  /** Counts the program's statements that may have committed. That includes each SET, which may have turned autocommit on. */
  async countCommits(): Promise<number> {
    return (await this.countBoundaries(text.COUNT_COMMITS)) - this.#ownSets;
  }

  /** Throws the error of a statement on gavel's tables, with the cure if the set-up is incomplete. */
  async explainSetup(error: unknown): Promise<never> {
    ignoreNoAccess(error);
    throw await this.#createSetupError("the tables of the database gavel are missing, or this account may not use them", error);
  }

  /** Closes the connection. The server rolls an open branch back, and detaches a prepared branch. */
  close(): void {
    this.lost ??= new Error("the connection is closed");
    runOutside(() => this.#connection.destroy());
    this.#connection.stream.destroy();
    this.#abortCommand?.(this.lost);
  }

  /** Closes the connection during a statement. A lock wait would outlast it, so a second connection kills the session. */
  async kill(): Promise<void> {
    this.close();
    await this.#sendKill(text.KILL_SESSION);
  }

  /** Ends the running statement, and keeps the session. */
  interrupt(): Promise<void> {
    return this.#sendKill(text.KILL_SESSION.replace("CONNECTION", "QUERY"));
  }

  async #sendKill(template: string): Promise<void> {
    if (!this.#server) return;
    let second: Connection | undefined;
    try {
      second = connectAgain(this.#connection);
      const killed = runQuery(second, fillText(template, this.#server.id, this.#server.session, this.#server.runMark));
      if (!(await endsWithin(cleanupTimeout, killed))) throw new Error("the server did not answer");
    } catch (error) {
      if (errorNumber(error) !== text.UNKNOWN_SESSION) emitWarning("a statement could not be cancelled, so its rows may stay locked", error);
    }
    second?.destroy();
    second?.stream.destroy();
  }

  /** Gives a statement on the real connection to its branch, or refuses it. Reports false if mysql2 must run the command. */
  #divertCommand(command: Command): boolean {
    this.isIdle = false;
    if (this.#sent.has(command)) return false;
    if (this.owner && (hasText(command) || isReset(command))) {
      this.owner.accept(command);
      return true;
    }
    if (!hasText(command)) return false;
    const refusal = this.checkUnjoined?.(command);
    if (refusal) endCommand(command, refusal);
    return refusal !== undefined;
  }

  #recordLoss(error: Error): void {
    if (this.lost) return;
    this.lost = error;
    if (!this.owner) return;
    this.owner.lose(error);
    this.close();
  }

  async #loadFacts(branch: BranchAnswer | undefined, readRow: () => Promise<string[]>): Promise<void> {
    await this.run(text.CHECK_IDLE);
    const readAt = performance.now();
    const server = (this.#server = new Server(await readRow()));
    this.#identifiedAt = readAt;
    if (branch) server.checkRegistered(branch);
    this.mayDelegate = server.hasOptedIn && (this.mayDelegate || (await this.#readRow(text.CAN_DELEGATE))[0] === "1");
    await this.run(text.COMMIT);
  }

  async #readIdentity(): Promise<string[]> {
    return (await this.#readRow(text.IDENTIFY).catch(ignoreNoAccess)) ?? await this.#readRow(text.IDENTIFY_WITHOUT_OPT_IN);
  }

  /** Returns a row of IDENTIFY, or a row of READ_SERVER without gavel's tables. A branch that needs them reports that fault. */
  async #readIdentityIfAny(): Promise<string[]> {
    const row = await this.#readIdentity().catch(ignoreNoAccess);
    return row?.length ? row : await this.#readRow(text.READ_SERVER);
  }

  async #readRow(sql: string): Promise<string[]> {
    return ((await this.run(sql)) as string[][])[0] ?? [];
  }

  async #createSetupError(fault: string, cause?: unknown): Promise<Error> {
    const [account = ""] = await this.#readRow("SELECT CURRENT_USER()");
    const command = `gavel init schema --resource db=env:ADMIN_URL --application '${account.replaceAll("'", "'\\''")}' --apply`;
    return createError("55000", `${fault}; with an administrator's URL of that database in ADMIN_URL, run: ${command}`, cause);
  }
}

export function runQuery(connection: Connection, sql: string, send = (command: Command): unknown => connection.addCommand(command)): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const type = connection.constructor as ConnectionClass;
    send(type.createQuery({ sql, ...asStrings }, undefined, (error, result) => (error ? reject(error) : resolve(result)), connection.config));
  });
}

function ignoreNoAccess(error: unknown): undefined {
  if (!text.NO_ACCESS.includes(errorNumber(error))) throw error;
}

/** Opens a connection with the same settings. It bypasses the pool, which may be exhausted. */
function connectAgain(connection: Connection): Connection {
  const { config } = connection;
  if (config.stream && typeof config.stream !== "function") throw new Error("the option stream is not a function");
  let type = connection.constructor as ConnectionClass;
  while (!Object.hasOwn(type, "createQuery")) type = Object.getPrototypeOf(type) as ConnectionClass;
  // The statement gets the error too.
  return new type({ config }).on("error", () => undefined);
}
