// Keeps the helpers of one branch apart. It finds the effects of each statement, and passes them to the turns, the settings and
// the cleanup. A transaction without helpers sends no statement of these modules.
import type { StepQueue } from "../base/queue.js";
import { currentContext, findFixtureTransaction, runIn } from "../core/context.js";
import type { Context, Helper } from "../core/context.js";
import { ScannedText } from "../core/effects.js";
import { findSender } from "../core/helpers.js";
import type { State } from "../core/state.js";
import { quote, Turns } from "../core/turns.js";
import { findAssignments } from "./assignments.js";
import * as patterns from "./branch-sql.js";
import { Catalog } from "./catalog.js";
import { Leftovers } from "./leftovers.js";
import { findToken, Lead } from "./opening.js";
import { LocalSettings } from "./settings.js";
import type { SettingsHost, SettingsSender, SettingsUsage } from "./settings.js";

export const dialect = { patterns, findToken, isMysql: false };
// Some libraries take a connection for each plain query. So outside a transaction, only such a call is worth a read of the catalog.
const bareCall = /^\s*(?:(?:SELECT(?:\s*\*\s*FROM)?|CALL)\s+(?!pg_|set_config\b)[\w."]+\s*\((?!\s*\*)|DO\b)/i;

/** What the helpers need of their branch. */
export interface HelpersHost extends SettingsHost {
  /** Reports whether the transaction can run a statement. It may not have begun at the server. */
  isUsable(): boolean;
  /** Begins the transaction if necessary, and lets statements take the snapshot. */
  endOpening(): Promise<void>;
  /** Records work of the current context that a rollback to a savepoint must not undo unnoticed. */
  recordWork(): void;
}

/** The helpers of one branch. */
export class Helpers {
  readonly settings: LocalSettings;
  readonly turns: Turns;
  readonly #catalog: Catalog;
  readonly #leftovers: Leftovers;
  // The context of each inner transaction's last statement, which shows the owner of its cleanup.
  readonly #contexts = new WeakMap<Helper, Context>();

  constructor(private readonly resource: string, private readonly state: State, steps: StepQueue, private readonly host: HelpersHost) {
    this.settings = new LocalSettings(resource, host);
    this.turns = new Turns(resource, state, steps, (helper) => this.#endHelper(helper));
    this.#catalog = Catalog.of(state.registry.sources.get(resource) ?? this);
    this.#leftovers = new Leftovers({ run: (statements) => host.write(statements), enterRole: (role) => this.settings.enterRole(role) });
  }

  /** Runs a statement of the current sender in its turn. `findText` is called in the session's queue. */
  add(findText: () => string, parameters: readonly unknown[], execute: (usage: SettingsUsage | undefined) => Promise<void>): void {
    const sender = findSender(this.resource, findText());
    const { transaction, loan } = sender;
    const owners: SettingsSender = { transaction, loan, fixture: findFixtureTransaction() };
    const scan = () => {
      const statement = findText();
      this.#catalog.recordReads(statement);
      if (transaction === this.settings.triggers) return undefined;
      const isHelper = sender.transactions.length > 0 || owners.fixture !== undefined || (loan !== undefined && bareCall.test(statement));
      const matters = isHelper || this.turns.concerns(sender) || this.settings.isTracking || this.#leftovers.concerns(statement);
      return matters ? this.#scan(statement, parameters, isHelper) : undefined;
    };
    const run = async (scanned: ScannedText | undefined) => {
      const statement = findText();
      if (transaction) this.#contexts.set(transaction, currentContext());
      if (scanned && this.host.isUsable()) await this.#enterLeftovers(scanned, owners);
      const watched = scanned?.has("sets") ? () => this.#listWatched(statement, parameters) : undefined;
      await execute(this.settings.describeUsage(statement, parameters, owners, watched));
    };
    this.turns.add({ sender, parameters, scan, run });
  }

  async #scan(statement: string, parameters: readonly unknown[], isHelper: boolean): Promise<ScannedText> {
    const scanned = new ScannedText(statement, dialect);
    if (findAssignments(statement, parameters).some(({ name }) => name === "")) scanned.effects.push({ kind: "sets", name: "" });
    const mayQuery = isHelper && this.host.isUsable() && (this.host.hasSnapshot() || takesSnapshotFirst(statement));
    if (mayQuery && this.#catalog.isStale) {
      await this.host.endOpening();
      await this.#catalog.refresh((...statements) => this.host.read(statements));
    }
    this.#catalog.addEffects(scanned);
    this.#leftovers.applyClauses(scanned);
    if (mayQuery && scanned.has("sets")) await this.host.endOpening();
    return scanned;
  }

  #listWatched(statement: string, parameters: readonly unknown[]): string[] {
    const names = this.#catalog.listWatched(statement, parameters);
    if (names) return names;
    this.state.failWithAdvice(
      `${quote(statement)} at ${this.resource} may compose the names of too many settings for gavel to restore; divide the statement`,
    );
    return [];
  }

  /** After an error here, the branch refuses the statement. */
  async #enterLeftovers(scanned: ScannedText, sender: SettingsSender): Promise<void> {
    try {
      const refusal = await this.#leftovers.enter(scanned, sender.transaction, this.settings.findRole(sender));
      if (refusal) this.state.failWithAdvice(`at ${this.resource}, ${refusal}`);
    } catch (error) {
      this.state.failAt(this.resource, error);
    }
  }

  async #endHelper(helper: Helper): Promise<void> {
    this.settings.endLoan(helper);
    if (!this.#leftovers.hasWork(helper)) return;
    const isUsable = this.host.isUsable();
    if (isUsable) {
      runIn(this.#contexts.get(helper) ?? currentContext(), () => this.host.recordWork());
      await this.host.endOpening();
      await this.settings.enterEnd(helper);
    }
    await this.#leftovers.end(helper, isUsable);
  }
}

/** Reports whether a text takes the snapshot, and has nothing that must come before the snapshot. */
function takesSnapshotFirst(statement: string): boolean {
  const lead = new Lead(statement);
  return lead.hasQuery && !lead.locks && !lead.setsMode;
}
