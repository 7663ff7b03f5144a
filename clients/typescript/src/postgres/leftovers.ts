// A COMMIT closes cursors, resets the modes of constraints, and drops or empties temporary tables. An inner transaction sends no
// COMMIT, so this module does that work. "The end of an inner transaction" in clients/DESIGN.md has the rules.
import type { Helper } from "../core/context.js";
import type { Effect, ScannedText } from "../core/effects.js";
import { quote } from "../core/turns.js";
import * as text from "./branch-sql.js";
import { atStart } from "./opening.js";
import type { Report } from "./session.js";
import { fillText } from "./statements.js";

const clauses = ["drops", "empties", "keeps"];
const cleanedEffects = ["drops", "empties", "fills", "cursor", "constraints"];
const clearsTable = atStart(text.CLEAR_PATTERN);
const mayCreateState = /\bTEMP|pg_temp|\bCONSTRAINTS\b/i;

interface Owner {
  /** It is undefined for the outer block. */
  readonly transaction: Helper | undefined;
  readonly text: string;
}

/** What the cleanup needs of its branch. */
interface Host {
  /** Sends statements, and throws if one fails. */
  run(statements: string[]): Promise<Report>;
  enterRole(role: string | undefined): Promise<void>;
}

/** The state of one branch's session that would end with a transaction. */
export class Leftovers {
  // The effect that stands for the ON COMMIT clause of each temporary table.
  readonly #clauses = new Map<string, string>();
  // The role that has first used each temporary table. A later role may lack the permission to drop or empty it.
  readonly #roles = new Map<string, string | undefined>();
  // The owner of each table. The key "" is for the modes of constraints.
  readonly #owners = new Map<string, Owner>();
  // The tables with an unknown clause in which an inner transaction has left rows.
  readonly #filled = new Set<string>();
  readonly #pending = new Map<Helper, Effect[]>();

  constructor(private readonly host: Host) {}

  /** Reports whether a statement matters even without a helper. */
  concerns(statement: string): boolean {
    return this.#filled.size > 0 || this.#pending.size > 0 || mayCreateState.test(statement);
  }

  /** Replaces the effects of a write by those that the table's clause implies. */
  applyClauses({ effects, writtenTables }: ScannedText): void {
    const created = new Map(effects.filter(({ kind }) => clauses.includes(kind)).map(({ kind, name }) => [name, kind]));
    const findClause = (table: string) => created.get(table) ?? this.#clauses.get(table);
    const written = [...writtenTables, ...effects.filter(({ kind }) => kind === "fills").map(({ name }) => name)];
    const others = effects.filter(({ kind, name }) => kind !== "fills" || !findClause(name));
    const emptied = written.filter((table) => findClause(table) === "empties").map((name) => ({ kind: "empties", name }));
    effects.splice(0, effects.length, ...others, ...emptied);
  }

  /** Records a text before it is sent. Returns the reason if the text must not run. */
  async enter(scanned: ScannedText, transaction: Helper | undefined, role: string | undefined): Promise<string | undefined> {
    for (const table of this.#filled) {
      const isEmptied = scanned.effects.some(({ kind, name }) => kind === "empties" && name === table);
      if (!isEmptied && !scanned.hasWord(table)) continue;
      if (!isEmptied && !clearsTable.test(scanned.text)) {
        return `${quote(scanned.text)} uses the temporary table ${table}, in which an inner transaction has left rows. gavel cannot see ` +
          "whether its COMMIT would delete them; create the table within the transaction, or empty it first";
      }
      this.#filled.delete(table);
      if (isEmptied) await this.#cleanUpTables([{ kind: "empties", name: table }]);
    }
    for (const effect of scanned.effects) {
      if (clauses.includes(effect.kind)) this.#clauses.set(effect.name, effect.kind);
      if (isAtTable(effect) && !this.#roles.has(effect.name)) this.#roles.set(effect.name, role);
      const refusal = cleanedEffects.includes(effect.kind) ? this.#take(effect, { transaction, text: scanned.text }) : undefined;
      if (refusal) return refusal;
    }
    return undefined;
  }

  hasWork(transaction: Helper): boolean {
    return this.#pending.has(transaction);
  }

  /** Does what the COMMIT of an inner transaction would do. A failed transaction has nothing left to clean up. */
  async end(transaction: Helper, isHealthy: boolean): Promise<void> {
    const effects = this.#pending.get(transaction) ?? [];
    this.#pending.delete(transaction);
    for (const [name, owner] of this.#owners) if (owner.transaction === transaction) this.#owners.delete(name);
    if (isHealthy) {
      await this.#cleanUp(effects.filter((effect) => !isAtTable(effect)));
      await this.#cleanUpTables(effects.filter(isAtTable));
    }
    for (const { name } of effects.filter(({ kind }) => kind === "drops")) for (const known of [this.#clauses, this.#roles]) known.delete(name);
  }

  #take(effect: Effect, user: Owner): string | undefined {
    const { kind, name } = effect;
    const isOwned = kind === "drops" || kind === "constraints" || kind === "empties";
    const owner = isOwned ? this.#owners.get(name) : undefined;
    if (owner && owner.transaction !== user.transaction) {
      if (kind === "constraints" && owner.text === user.text) return undefined;
      const state = kind === "constraints" ? "the modes of constraints" : `the temporary table ${name}`;
      return `${quote(user.text)} needs ${state}, which another open transaction has used in ${quote(owner.text)}. Both share one ` +
        "session; end that transaction first";
    }
    if (isOwned && (user.transaction || kind !== "empties")) this.#owners.set(name, user);
    const pending = user.transaction && (this.#pending.get(user.transaction) ?? []);
    if (user.transaction && pending && !pending.some((other) => other.kind === kind && other.name === name)) {
      this.#pending.set(user.transaction, [...pending, effect]);
    }
    return undefined;
  }

  async #cleanUpTables(effects: Effect[]): Promise<void> {
    for (const role of new Set(effects.map(({ name }) => this.#roles.get(name)))) {
      await this.host.enterRole(role);
      await this.#cleanUp(effects.filter(({ name }) => this.#roles.get(name) === role));
    }
  }

  async #cleanUp(effects: Effect[]): Promise<void> {
    if (effects.length === 0) return;
    const listed = await this.host.run([fillText(text.LIST_CLEANUP, JSON.stringify(effects.map(({ kind, name }) => [kind, name])))]);
    if (listed.rows.length === 0) return;
    const { rows } = await this.host.run(listed.rows.map(([statement]) => statement ?? ""));
    for (const [table] of rows) if (table) this.#filled.add(table);
  }
}

function isAtTable({ kind }: Effect): boolean {
  return kind === "fills" || clauses.includes(kind);
}
