// Sends statements in the extended protocol, so the server can keep their plans.
import { createHash } from "node:crypto";

import * as text from "./branch-sql.js";
import type { Connection } from "./pg.js";
import { inlineValues } from "./statements.js";
import type { Statement } from "./statements.js";

// A connection that lives for only a few transactions would not gain from prepared statements.
const minTransactions = 3;
const unknownStatement = "26000";
const cachedTexts = [
  "BEGIN", text.DECLARE_GUARD, text.OPEN, text.OPEN_UNTAGGED, text.RUN_TRIGGERS, text.CHECK, text.RECHECK, text.CLOSE_GUARD,
  text.POSITION, text.CHECK_DELEGATE, text.INSERT_MARKER, text.AFTER_DELEGATE,
];
const names = new Map(cachedTexts.map((sql) => [sql, nameStatement(sql)]));

/** A name depends on its text, because two versions of this package may use one session. */
function nameStatement(sql: string): string {
  return `gavel_${createHash("sha256").update(sql).digest("hex").slice(0, 12)}`;
}

/** The prepared statements of one connection. A pooler may change the session, so only a direct connection has any. */
export class PlanCache {
  isEnabled = false;
  #transactions = 0;
  #verifiedIdentity: string | undefined;
  readonly #prepared = new Set<string>();

  constructor(connection: Connection) {
    connection.prependListener("commandComplete", ({ text: tag }: { text: string }) => {
      if (tag === "DISCARD ALL" || tag.startsWith("DEALLOCATE")) this.#prepared.clear();
    });
    connection.prependListener("errorMessage", ({ code }: { code?: string }) => {
      // After an error, the server skips the remaining Parse messages.
      this.#prepared.clear();
      if (code === text.STATE_WRONG_DATABASE) this.#verifiedIdentity = undefined;
      // A function or a proxy has removed a statement without a command tag, and may do so again.
      if (code === unknownStatement) this.isEnabled = false;
    });
  }

  /** Counts a transaction, and reports whether it is time to check that the connection is direct. */
  countTransaction(): boolean {
    return ++this.#transactions === minTransactions;
  }

  /** Records the registered identity that CHECK has accepted. */
  recordIdentity(registered: string): void {
    if (this.isEnabled && registered) this.#verifiedIdentity = registered;
  }

  /** Reports whether the connection is direct, and CHECK has accepted this identity on it. */
  isVerified(registered: string): boolean {
    return this.isEnabled && this.#verifiedIdentity === registered;
  }

  /** Returns the messages that run statements, without a Sync. */
  encode(statements: Statement[]): Buffer {
    return Buffer.from(statements.map((statement) => this.#encodeStatement(statement)).join(""), "latin1");
  }

  #encodeStatement(statement: Statement): string {
    const { template, values } = typeof statement === "string" ? { template: statement, values: [] } : statement;
    if (template === text.SET_OWNER) {
      // SET takes no parameters, and there are few owners.
      const filled = inlineValues(statement);
      if (!names.has(filled)) names.set(filled, nameStatement(filled));
      return this.#encodeStatement(filled);
    }
    const name = this.isEnabled ? names.get(template) : undefined;
    if (!name) return encodeParse("", inlineValues(statement)) + encodeExecute("", []);
    if (this.#prepared.has(name)) return encodeExecute(name, values);
    this.#prepared.add(name);
    // The statement may still exist. Close accepts an unknown name.
    return encodeMessage("C", `S${name}\0`) + encodeParse(name, template) + encodeExecute(name, values);
  }
}

// The following functions return strings with one character for each byte.

function encodeParse(name: string, sql: string): string {
  return encodeMessage("P", `${name}\0${encodeText(sql)}\0${encodeInt16(0)}`);
}

/** Returns Bind and Execute for the unnamed portal, with text formats and without a row limit. */
function encodeExecute(name: string, values: string[]): string {
  const parameters = values.map(encodeText).map((bytes) => encodeInt32(bytes.length) + bytes).join("");
  const bind = `\0${name}\0${encodeInt16(0)}${encodeInt16(values.length)}${parameters}${encodeInt16(0)}`;
  return encodeMessage("B", bind) + encodeMessage("E", `\0${encodeInt32(0)}`);
}

function encodeMessage(type: string, body: string): string {
  return type + encodeInt32(4 + body.length) + body;
}

function encodeText(value: string): string {
  return Buffer.byteLength(value) === value.length ? value : Buffer.from(value).toString("latin1");
}

function encodeInt32(value: number): string {
  return encodeInt16(value >>> 16) + encodeInt16(value & 0xffff);
}

function encodeInt16(value: number): string {
  return String.fromCharCode(value >>> 8, value & 0xff);
}
