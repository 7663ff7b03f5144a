// Inner transactions share their branch's session, so a SET LOCAL would outlive them. Before each statement, the session
// therefore gets the values that the statement's own transaction expects. "Local settings" in docs/internals/clients.md has the
// algorithm. No statement of this module takes the snapshot.
import { createWarnOnce, sqlstate } from "../base/errors.js";
import type { InnerTransaction } from "../core/context.js";
import { findAssignments, foldCase } from "./assignments.js";
import type { Assignment } from "./assignments.js";
import * as text from "./branch-sql.js";
import { atStart } from "./opening.js";
import type { Report } from "./session.js";
import { quoteLiteral, substituteLiterals } from "./statements.js";

type Values = Map<string, string>;

// These settings determine who may change the others. The first one resets the second.
const identity = ["session_authorization", "role"];
const unreadableState = atStart(text.UNREADABLE_STATE_PATTERN);
const timeoutSetting = atStart(text.TIMEOUT_SETTING_PATTERN);
const listSetting = atStart(text.LIST_SETTING_PATTERN);
const listItem = new RegExp(text.LIST_ITEM_PATTERN, "g");

/** What the settings need of their branch. */
export interface SettingsHost {
  /** Runs statements that leave the session unchanged. The server's error is in the report. */
  read(statements: string[]): Promise<Report>;
  /** Runs statements, and throws if one fails. */
  write(statements: string[]): Promise<void>;
  /** Returns a timeout, or the branch's limit if that is shorter. */
  limitTimeout(value: string): string;
  /** Returns the program's value of a setting that the branch may have replaced. */
  unmask(name: string, shown: string): string;
}

/** One text of the program. */
export interface SettingsUsage {
  /** The values of the inner transactions that the text belongs to, the innermost first. */
  readonly owns: readonly Values[];
  readonly assignments: readonly Assignment[];
}

/** What a rollback to a savepoint needs to undo an assignment. */
interface Change {
  /** The value that the sender had before. */
  readonly previous: string | undefined;
  /** Each map that the assignment has changed, with the value that it had. */
  readonly replaced: readonly (readonly [Values, string])[];
}

/** The settings of one branch's session. */
export class LocalSettings {
  /** Stands for the deferred triggers, which get the last value that was set for each name. */
  readonly triggers: InnerTransaction;
  readonly #warnOnce = createWarnOnce();
  // The values outside inner transactions. Only these names are tracked.
  readonly #base: Values = new Map();
  // The values at the server. A missing value is unknown.
  readonly #current: Values = new Map();
  readonly #latest: Values = new Map();
  readonly #owns = new WeakMap<object, Values>();
  // The assignments of each transaction to each name, the last one at the end. The key of the outer block is #base.
  readonly #changes = new WeakMap<Values, Map<string, Change[]>>();
  // The identity that has last set each name, and so may set it again.
  readonly #setters = new Map<string, Values>();

  constructor(resource: string, private readonly host: SettingsHost) {
    this.triggers = { resource };
    this.#owns.set(this.triggers, this.#latest);
  }

  /** Returns the server's value of a setting that an inner transaction has set. */
  findCurrent(name: string): string | undefined {
    return this.#current.get(name);
  }

  /** Returns the value of such a setting outside the inner transactions. */
  findBase(name: string): string | undefined {
    return this.#base.get(name);
  }

  /** Returns undefined if the text needs neither `enter` nor `leave`. */
  describeUsage(statement: string, parameters: readonly unknown[], transactions: readonly object[]): SettingsUsage | undefined {
    if (this.#base.size === 0 && transactions.length === 0) return undefined;
    const assignments = findAssignments(statement, parameters);
    if (this.#base.size === 0 && !assignments.some(({ scope }) => scope === "local")) return undefined;
    const owns = transactions.map((transaction) => {
      const own = this.#owns.get(transaction) ?? new Map<string, string>();
      this.#owns.set(transaction, own);
      return own;
    });
    return { owns, assignments };
  }

  /** Gets the session ready for a text. The transaction must not be in its failed state. */
  async enter({ owns, assignments }: SettingsUsage): Promise<void> {
    await this.#switchTo(owns);
    const [own] = owns;
    const names = assignments.filter(({ scope }) => scope === "local").map(({ name }) => name);
    if (!own || names.length === 0) return;
    // An empty part would be a syntax error, which no savepoint of the same message can undo.
    const untracked = [...new Set([...names, "role"])].filter((name) => !name.split(".").includes("") && !this.#base.has(name));
    for (const [name, value] of await this.#readValues(untracked)) {
      this.#base.set(name, value);
      this.#current.set(name, value);
    }
    // The text may set a savepoint and then fail. Its values belong to the transaction in that case too.
    for (const name of names) {
      const value = this.#findExpected(name, owns);
      if (value !== undefined) own.set(name, value);
    }
  }

  /** Gets the session ready for the deferred triggers. */
  enterTriggers(): Promise<void> {
    return this.#switchTo([this.#latest]);
  }

  /** Records the values that a text has left. The text must have succeeded. */
  async leave({ owns, assignments }: SettingsUsage): Promise<void> {
    if (owns.length > 0 && assignments.some(({ scope, name }) => scope === "local" && !this.#base.has(name))) {
      this.#warnOnce("a local setting will outlive its inner transaction", "its name must be a constant or a parameter, and its value must be readable");
    }
    const tracked = assignments.flatMap((assignment) => this.#expandAssignment(assignment));
    const scopes = new Map(tracked.map(({ name, scope }) => [name, scope]));
    const values = await this.#readValues([...scopes.keys()]);
    for (const { name, scope } of tracked) {
      if (scope !== "rollback") this.#setters.set(name, new Map([...this.#current].filter(([key]) => identity.includes(key))));
      const value = values.get(name);
      if (value === undefined) this.#current.delete(name);
      else this.#record(name, value, scopes.get(name) ?? scope, owns);
    }
  }

  #record(name: string, value: string, scope: Assignment["scope"], owns: readonly Values[]): void {
    this.#current.set(name, value);
    const [previous, sender] = [this.#findExpected(name, owns), owns[0] ?? this.#base];
    const owners = [...owns.filter((own) => own.has(name)), this.#base];
    const changes = this.#changes.get(sender) ?? new Map<string, Change[]>();
    const list = changes.get(name) ?? [];
    this.#changes.set(sender, changes.set(name, list));
    if (scope !== "rollback") {
      // A session-wide value stays in the transaction's own map too. A rollback may make it local again.
      const targets = [...(scope === "session" ? owners : [sender]), this.#latest];
      list.push({ previous, replaced: targets.map((target) => [target, target.get(name) ?? this.#base.get(name) ?? value]) });
      for (const target of targets) target.set(name, value);
    } else if (value !== previous) {
      this.#latest.set(name, value);
      undoChanges(list, name, value);
      owners[0]?.set(name, value);
    }
  }

  /** Returns an assignment for each tracked name that an assignment covers. */
  #expandAssignment({ scope, name }: Assignment): Assignment[] {
    if (name !== "*") return this.#base.has(name) ? [{ scope, name }] : [];
    // RESET ALL leaves the identity.
    return [...this.#base.keys()].filter((key) => scope === "rollback" || !identity.includes(key)).map((key) => ({ scope, name: key }));
  }

  #findExpected(name: string, owns: readonly Values[]): string | undefined {
    return (owns.find((own) => own.has(name)) ?? this.#base).get(name);
  }

  async #switchTo(owns: readonly Values[]): Promise<void> {
    const statements: string[] = [];
    const assign = (name: string, values: readonly Values[]) => {
      const value = this.#findExpected(name, values);
      if (value === undefined || value === this.#current.get(name)) return;
      statements.push(substituteLiterals(text.WRITE_SETTING, [quoteName(name), this.#formatValue(name, value)]));
      this.#current.set(name, value);
      if (name === "session_authorization") this.#current.delete("role");
    };
    for (const name of this.#base.keys()) {
      if (identity.includes(name) || this.#findExpected(name, owns) === this.#current.get(name)) continue;
      const setter = this.#setters.get(name);
      for (const key of identity) assign(key, setter ? [setter] : []);
      assign(name, owns);
    }
    for (const key of identity) assign(key, owns);
    if (statements.length > 0) await this.host.write(statements);
  }

  #formatValue(name: string, value: string): string {
    if (timeoutSetting.test(name)) return quoteLiteral(this.host.limitTimeout(value));
    const items = listSetting.test(name) ? [...value.matchAll(listItem)] : [];
    // SET would take a whole list for one item.
    return items.map(([item, quoted]) => quoteLiteral(quoted?.replaceAll('""', '"') ?? foldCase(item))).join(", ") || quoteLiteral(value);
  }

  /** Omits a name that is misspelled, or that the role may not read. The program's own statement reports such an error. */
  async #readValues(names: string[]): Promise<Values> {
    if (names.length === 0) return new Map();
    const fill = (template: string) => (name: string) => substituteLiterals(template, [quoteName(name)]);
    const definitions = names.filter((name) => name.includes(".") && !this.#base.has(name)).map(fill(text.DEFINE_SETTING));
    if (definitions.length > 0) definitions.push(text.UNDO_READ);
    const { rows, error } = await this.host.read([text.BEGIN_READ, ...definitions, ...names.map(fill(text.SHOW_SETTING)), text.END_READ]);
    if (!error) return new Map(names.map((name, i) => [name, this.host.unmask(name, rows[i]?.[0] ?? "")]));
    if (!unreadableState.test(sqlstate(error))) throw error;
    const undone = await this.host.read([text.UNDO_READ, text.END_READ]);
    if (undone.error) throw undone.error;
    const values: Values = new Map();
    for (const name of names.length > 1 ? names : []) for (const entry of await this.#readValues([name])) values.set(...entry);
    return values;
  }
}

/** Undoes the assignments since the sender last had the value that a rollback has restored. */
function undoChanges(changes: Change[], name: string, value: string): void {
  const start = changes.map(({ previous }) => previous).lastIndexOf(value);
  for (const { replaced } of start < 0 ? [] : changes.splice(start).reverse()) {
    for (const [target, before] of replaced) target.set(name, before);
  }
}

function quoteName(name: string): string {
  return name.split(".").map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
}
