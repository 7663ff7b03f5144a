// Helpers share their branch's session, so a setting would reach the others. Before each statement, the session therefore gets
// the values that the statement's own helper expects. "Settings" in clients/DESIGN.md has the algorithm.
import { sqlstate } from "../base/errors.js";
import type { Helper } from "../core/context.js";
import { createHelper } from "../core/helpers.js";
import { findAssignments, foldCase } from "./assignments.js";
import type { Assignment } from "./assignments.js";
import * as text from "./branch-sql.js";
import { atStart } from "./opening.js";
import type { Report } from "./session.js";
import { fillText, quoteLiteral, substituteLiterals } from "./statements.js";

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
  write(statements: string[]): Promise<Report>;
  /** Reports whether a query can no longer take the snapshot too early. */
  hasSnapshot(): boolean;
  /** Returns a timeout, or the branch's limit if that is shorter. */
  limitTimeout(value: string): string;
  /** Returns the program's value of a setting that the branch may have replaced. */
  unmask(name: string, shown: string): string;
}

/** The owners of the settings that a statement sees. */
export interface SettingsSender {
  readonly transaction?: Helper | undefined;
  readonly loan?: Helper | undefined;
  /** A transaction of the program within a test's fixture. */
  readonly fixture?: object | undefined;
}

/** One text of the program. */
export interface SettingsUsage {
  /** The values of the helpers that the text belongs to, the innermost first. */
  readonly owns: readonly Values[];
  /** The members of `owns` that get the text's local and session-wide values. */
  readonly local: Values | undefined;
  readonly session: Values | undefined;
  readonly assignments: readonly Assignment[];
  /** The scope of the assignments that the text does not show, and the names that they may have. */
  readonly hidden: { readonly scope: "local" | "session"; readonly names: readonly string[]; before?: Values } | undefined;
}

interface LoanValues {
  readonly assigned: Values;
  /** The values that the loan had when another loan passed new values to the block. */
  readonly kept: Values;
  readonly fixture: Values | undefined;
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
  readonly triggers: Helper;
  // The values outside helpers. Only these names are tracked.
  readonly #base: Values = new Map();
  // The values at the server. A missing value is unknown.
  readonly #current: Values = new Map();
  readonly #latest: Values = new Map();
  readonly #owns = new WeakMap<object, Values>();
  readonly #loans = new Map<Helper, LoanValues>();
  // The assignments of each transaction to each name, the last one at the end. The key of the outer block is #base.
  readonly #changes = new WeakMap<Values, Map<string, Change[]>>();
  // The identity that has last set each name, and so may set it again.
  readonly #setters = new Map<string, Values>();

  constructor(resource: string, private readonly host: SettingsHost) {
    this.triggers = createHelper("transaction", resource);
    this.#owns.set(this.triggers, this.#latest);
  }

  get isTracking(): boolean {
    return this.#base.size > 0;
  }

  /** Returns the server's value of a setting that an inner transaction has set. */
  findCurrent(name: string): string | undefined {
    return this.#current.get(name);
  }

  /** Returns the value of such a setting outside the inner transactions. */
  findBase(name: string): string | undefined {
    return this.#base.get(name);
  }

  /** Returns undefined if the text needs neither `enter` nor `leave`. `watched` is for a text with the effect sets. */
  describeUsage(statement: string, parameters: readonly unknown[], sender: SettingsSender, watched?: () => string[]): SettingsUsage | undefined {
    const { owns, local, session } = this.#findValues(sender);
    if (this.#base.size === 0 && owns.length === 0) return undefined;
    const assignments = findAssignments(statement, parameters);
    const isPrivate = ({ scope }: Assignment) => scope !== "rollback" && (scope === "local" ? local : session) !== undefined;
    if (this.#base.size === 0 && !watched && !assignments.some(isPrivate)) return undefined;
    const scope = session && !sender.transaction ? "session" : "local";
    return { owns, local, session, assignments, hidden: watched && { scope, names: owns.length > 0 ? watched() : [] } };
  }

  /** Gets the session ready for a text. The transaction must not be in its failed state. */
  async enter({ owns, local, session, assignments, hidden }: SettingsUsage): Promise<void> {
    await this.#switchTo(owns);
    const listNames = (wanted: string) => assignments.filter(({ scope }) => scope === wanted).map(({ name }) => name);
    const localNames = local ? listNames("local") : [];
    // An empty part would be a syntax error, which no savepoint of the same message can undo.
    const names = [...localNames, ...(session ? listNames("session") : [])].filter((name) => name !== "*" && !name.split(".").includes(""));
    if (names.length > 0) {
      for (const entry of await this.#readValues([...new Set([...names, "role"])].filter((name) => !this.#base.has(name)))) this.#track(...entry);
    }
    // The text may set a savepoint and then fail. Its values belong to the transaction in that case too.
    for (const name of localNames) {
      const value = this.#findExpected(name, owns);
      if (value !== undefined) local?.set(name, value);
    }
    if (hidden) hidden.before = await this.#queryValues(hidden.names.filter((name) => !this.#base.has(name)));
  }

  /** Gets the session ready for the statements that end an inner transaction. */
  enterEnd(transaction: Helper): Promise<void> {
    const loan = transaction.loan && this.#loans.has(transaction.loan) ? transaction.loan : undefined;
    return this.#switchTo(this.#findValues({ transaction, loan }).owns);
  }

  /** Returns the role of a sender. Undefined stands for the role outside helpers. */
  findRole(sender: SettingsSender): string | undefined {
    return this.#findExpected("role", this.#findValues(sender).owns);
  }

  /** Gets the session ready for statements that need a result of `findRole`. */
  enterRole(role: string | undefined): Promise<void> {
    return this.#switchTo(role === undefined ? [] : [new Map([["role", role]])]);
  }

  /** Passes the session-wide values of a loan to the block, as a pool would pass them to its next user. */
  endLoan(loan: Helper): void {
    const values = this.#loans.get(loan);
    this.#loans.delete(loan);
    if (!values || loan.isReset) return;
    for (const [name, value] of values.assigned) {
      for (const { kept, fixture } of this.#loans.values()) {
        const previous = this.#findExpected(name, [kept, ...(fixture ? [fixture] : [])]);
        if (previous !== undefined) kept.set(name, previous);
      }
      if (values.fixture?.has(name)) values.fixture.set(name, value);
      this.#base.set(name, value);
    }
  }

  /** Gets the session ready for the deferred triggers. */
  enterTriggers(): Promise<void> {
    return this.#switchTo([this.#latest]);
  }

  /** Records the values that a text has left. The text must have succeeded. */
  async leave(usage: SettingsUsage): Promise<void> {
    const { assignments } = usage;
    const tracked = assignments.flatMap((assignment) => this.#expandAssignment(assignment));
    const scopes = new Map(tracked.map(({ name, scope }) => [name, scope]));
    const values = await this.#readValues([...scopes.keys()]);
    for (const { name, scope } of tracked) {
      if (scope !== "rollback") this.#recordSetter(name);
      const value = values.get(name);
      if (value === undefined) this.#current.delete(name);
      else this.#record(name, value, scopes.get(name) ?? scope, usage);
    }
    await this.#recordHidden(usage);
  }

  /** Finds the assignments that a text does not show, by comparing the values. */
  async #recordHidden(usage: SettingsUsage): Promise<void> {
    if (!usage.hidden) return;
    const { scope, before = new Map<string, string>() } = usage.hidden;
    const after = await this.#queryValues([...before.keys(), ...this.#base.keys()]);
    const changed = [...after].filter(([name, value]) => value !== (before.get(name) ?? this.#current.get(name) ?? value));
    // The identity comes last, so the others count as set by the earlier identity.
    changed.sort(([a], [b]) => identity.indexOf(a) - identity.indexOf(b));
    for (const [name, value] of changed) {
      for (const key of [name, "role"]) if (!this.#base.has(key) && before.has(key)) this.#track(key, before.get(key) ?? "");
      this.#recordSetter(name);
      this.#record(name, value, scope, usage);
    }
  }

  #findValues({ transaction, loan, fixture }: SettingsSender): Pick<SettingsUsage, "owns" | "local" | "session"> {
    const [inner, outer] = [transaction, fixture].map((owner) => {
      if (owner && !this.#owns.has(owner)) this.#owns.set(owner, new Map());
      return owner && this.#owns.get(owner);
    });
    if (loan && !this.#loans.has(loan)) this.#loans.set(loan, { assigned: new Map(), kept: new Map(), fixture: outer });
    const { assigned, kept } = (loan && this.#loans.get(loan)) ?? {};
    return { owns: [inner, assigned, kept, outer].filter((own) => own !== undefined), local: inner ?? outer, session: assigned };
  }

  #track(name: string, value: string): void {
    this.#base.set(name, value);
    this.#current.set(name, value);
  }

  #recordSetter(name: string): void {
    this.#setters.set(name, new Map([...this.#current].filter(([key]) => identity.includes(key))));
  }

  #record(name: string, value: string, scope: Assignment["scope"], { owns, local, session }: SettingsUsage): void {
    this.#current.set(name, value);
    const [previous, sender] = [this.#findExpected(name, owns), owns[0] ?? this.#base];
    const owners = [...owns.filter((own) => own.has(name)), this.#base];
    const changes = this.#changes.get(sender) ?? new Map<string, Change[]>();
    const list = changes.get(name) ?? [];
    this.#changes.set(sender, changes.set(name, list));
    if (scope !== "rollback") {
      // A session-wide value stays in the transaction's own map too. A rollback may make it local again.
      const wide = session ? [...owns.slice(0, owns.indexOf(session)).filter((own) => own.has(name)), session] : owners;
      const targets = [...(scope === "session" ? wide : [local ?? this.#base]), this.#latest];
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
      // An extension may have defined the name since, and may reject an empty value.
      if (value === "" && name.includes(".") && this.host.hasSnapshot()) statements.push(fillText(text.RESET_SETTING, name));
      else statements.push(substituteLiterals(text.WRITE_SETTING, [quoteName(name), this.#formatValue(name, value)]));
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

  /** Is `#readValues`, but defines no name if the branch may run a query. */
  async #queryValues(names: string[]): Promise<Values> {
    if (names.length === 0 || !this.host.hasSnapshot()) return await this.#readValues(names);
    const { rows, error } = await this.host.read([text.BEGIN_READ, fillText(text.READ_SETTINGS, names.join(" ")), text.END_READ]);
    if (error) return await this.#readSeparately(names, error, (name) => this.#queryValues([name]));
    return new Map(rows.map(([name, value]) => [name ?? "", this.host.unmask(name ?? "", value ?? "")]));
  }

  /** Omits a name that is misspelled, or that the role may not read. The program's own statement reports such an error. */
  async #readValues(names: string[]): Promise<Values> {
    if (names.length === 0) return new Map();
    const fill = (template: string) => (name: string) => substituteLiterals(template, [quoteName(name)]);
    const definitions = names.filter((name) => name.includes(".") && !this.#base.has(name)).map(fill(text.DEFINE_SETTING));
    if (definitions.length > 0) definitions.push(text.UNDO_READ);
    const { rows, error } = await this.host.read([text.BEGIN_READ, ...definitions, ...names.map(fill(text.SHOW_SETTING)), text.END_READ]);
    if (!error) return new Map(names.map((name, i) => [name, this.host.unmask(name, rows[i]?.[0] ?? "")]));
    return await this.#readSeparately(names, error, (name) => this.#readValues([name]));
  }

  /** Recovers from a failed read of several names. */
  async #readSeparately(names: string[], error: Error, read: (name: string) => Promise<Values>): Promise<Values> {
    if (!unreadableState.test(sqlstate(error))) throw error;
    const undone = await this.host.read([text.UNDO_READ, text.END_READ]);
    if (undone.error) throw undone.error;
    const values: Values = new Map();
    for (const name of names.length > 1 ? names : []) for (const entry of await read(name)) values.set(...entry);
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
