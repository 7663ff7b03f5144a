// A session never waits for its own locks, so the helpers that share a session take turns instead. "Turns" in
// clients/DESIGN.md has the rules. A statement is checked when it reaches the front of the session's queue. If it must
// wait, it leaves the queue together with the later statements of its sender.
import { AsyncResource } from "node:async_hooks";
import { inspect } from "node:util";

import type { StepQueue } from "../base/queue.js";
import type { Helper } from "./context.js";
import type { ScannedText } from "./effects.js";
import { HeldLocks, skipsLockedRows } from "./held-locks.js";
import type { Sender } from "./helpers.js";
import type { State } from "./state.js";

// How long a holder may be idle before a wait fails, and before a claim lapses, in milliseconds.
const [turnPatience, claimPatience] = [5000, 1000];
const checkInterval = 100;
const maxQuoteLength = 100;
const temporaryEffects = ["drops", "empties", "keeps", "fills"];
const rowEffects = ["locks", "constraints", ...temporaryEffects];
const turnSubjects = { "rows": "rows", "claim": "rows", "advisory locks": "advisory locks", "session": "settings" };
const lockOptions = /try_|xact_/gi;

/** A statement of the program. */
export interface Work {
  readonly sender: Sender;
  readonly parameters: unknown;
  /** Runs in the session's queue, at most once. Returns undefined for a statement that needs no turn. */
  scan(): Promise<ScannedText | undefined> | ScannedText | undefined;
  run(text: ScannedText | undefined): Promise<void>;
}

interface Request {
  readonly line: Helper | undefined;
  /** It is undefined for the end of a helper. */
  readonly work?: Work;
  run: () => Promise<void>;
  isScanned?: boolean;
  text?: ScannedText | undefined;
  key?: string;
  waitsSince?: number;
}

interface Hold {
  readonly turn: "rows" | "advisory locks" | "session" | "claim";
  /** The table or cursor of a claim. It is "" for the unknown tables of a function. */
  readonly name: string;
  readonly holder: Helper;
  readonly text: string;
  /** The key of each statement that has taken the turn. See `findKey`. */
  readonly keys: string[];
  readonly locks: HeldLocks;
  /** The holder has read the claim's table since its change. */
  hasRead?: boolean;
  /** The statement that has stopped waiting for the claim. */
  lapsedFor?: string;
}

/** The turns of one branch. */
export class Turns {
  readonly #watched = new WeakSet<Helper>();
  #holds: Hold[] = [];
  // The requests of each line that have left the session's queue, in order of arrival.
  readonly #waiting = new Map<Helper | undefined, Request[]>();
  #timer: NodeJS.Timeout | undefined;
  readonly #onEmpty: (() => void)[] = [];

  /** `onEnd` runs in the session's queue after the last statement of a helper, and before its turns are free. */
  constructor(
    private readonly resource: string, private readonly state: State, private readonly steps: StepQueue,
    private readonly onEnd?: (helper: Helper) => Promise<void>,
  ) {}

  /** Reports whether the effects of a sender's statement can matter for a turn. */
  concerns({ loan, transactions }: Sender): boolean {
    return loan !== undefined || transactions.length > 0 || this.#holds.length > 0;
  }

  /** Runs a statement in its turn. After the transaction has failed, no statement waits. */
  add(work: Work): void {
    const { line, loan, transactions, chain } = work.sender;
    for (const helper of [...transactions, ...(loan ? [loan] : [])]) this.#watchEnd(helper);
    countRunning(chain, 1);
    const request: Request = { line, work, run: () => work.run(request.text) };
    this.#enqueue(request);
  }

  /** Waits for all statements that were added. */
  async drain(): Promise<void> {
    await this.steps.tail;
    if (this.#waiting.size === 0) return;
    await new Promise<void>((resolve) => this.#onEmpty.push(resolve));
    await this.steps.tail;
  }

  /** Checks the waiting statements again. */
  wake(): void {
    if (this.#waiting.size > 0) void this.steps.add(() => this.#runWaiting());
  }

  #watchEnd(helper: Helper): void {
    if (this.#watched.has(helper)) return;
    this.#watched.add(helper);
    const run = async () => {
      if (this.state.phase !== "sealed" && !this.state.failure) await this.onEnd?.(helper);
      this.#holds = this.#holds.filter(({ holder }) => holder !== helper);
    };
    helper.endListeners.push(() => this.#enqueue({ line: helper.loan ?? helper, run }));
  }

  #enqueue(request: Request): void {
    void this.steps.add(async () => {
      const [queue, held] = [this.#waiting.get(request.line) ?? [], this.#holds.length];
      const isFirst = queue.length === 0;
      if (isFirst) await this.#scan(request);
      if (isFirst && this.#admit(request)) {
        await this.#run(request);
        if (this.#holds.length < held) await this.#runWaiting();
      } else {
        countRunning(request.work?.sender.chain, -1);
        queue.push(Object.assign(request, { run: AsyncResource.bind(request.run) }));
        if (this.#waiting.set(request.line, queue).size === 1 || this.state.failure) await this.#runWaiting();
      }
    });
  }

  async #runWaiting(): Promise<void> {
    for (let request; (request = await this.#takeAdmitted()); ) {
      countRunning(request.work?.sender.chain, 1);
      await this.#run(request);
    }
    clearTimeout(this.#timer);
    if (this.#waiting.size > 0) this.#timer = setTimeout(() => this.wake(), checkInterval);
    else for (const resolve of this.#onEmpty.splice(0)) resolve();
  }

  async #takeAdmitted(): Promise<Request | undefined> {
    for (const queue of this.#waiting.values()) {
      const [request] = queue;
      // Thousands of statements can wait, and an await for each of them is slow.
      if (request && !request.isScanned) await this.#scan(request);
      if (!request || !this.#admit(request)) continue;
      if (queue.length === 1) this.#waiting.delete(request.line);
      return queue.shift();
    }
    return undefined;
  }

  async #run({ work, run }: Request): Promise<void> {
    try {
      await run();
    } catch (error) {
      this.state.failAt(this.resource, error);
    }
    countRunning(work?.sender.chain, -1);
    for (const helper of work?.sender.chain ?? []) helper.activeAt = performance.now();
  }

  async #scan(request: Request): Promise<void> {
    request.isScanned = true;
    try {
      if (!this.state.failure) request.text = await request.work?.scan();
    } catch (error) {
      this.state.failAt(this.resource, error);
    }
  }

  /** Reports whether a scanned request can run now, and takes its turns in that case. */
  #admit(request: Request): boolean {
    const { work, text } = request;
    if (!work || !text || this.state.failure) return true;
    const key = (request.key ??= findKey(text, work.parameters));
    const blocking = this.#holds.filter((hold) => this.#isBlocking(hold, work, text, key));
    if (blocking.length > 0 && !this.#endWait(blocking, text, (request.waitsSince ??= performance.now()))) return false;
    this.#takeTurns(work, text, key);
    this.#checkClaims(work.sender, text);
    return true;
  }

  #isBlocking({ turn, name, holder, keys, locks, lapsedFor }: Hold, { sender, parameters }: Work, text: ScannedText, key: string): boolean {
    const { loan, line, chain, transactions } = sender;
    if (holder === (loan ?? line) || transactions.includes(holder)) return false;
    if (turn === "session") return !chain.includes(holder) || !this.#repeatsSettings(keys, loan, text, key);
    // In both cases, the statement would get a lock that its own session could not get.
    if (locks.isTriedBy(text, parameters)) return true;
    if (chain.includes(holder)) return holder.kind === "loan" && keys.includes(key);
    if (turn === "rows") return text.has("changes", ...rowEffects);
    if (turn === "advisory locks") return text.has("advises");
    return lapsedFor === undefined && text.has("changes", "cursor", "locks") && (name === "" || text.hidesTables || text.hasWord(name));
  }

  /** Reports whether a loan configures the session as a holder has done. That is usual with a pool's listener. */
  #repeatsSettings(held: string[], loan: Helper | undefined, text: ScannedText, key: string): boolean {
    const own = this.#holds.find(({ turn, holder }) => turn === "session" && holder === loan)?.keys ?? [];
    return own.every((sent, i) => sent === held[i]) && held[own.length] === (text.has("configures") ? key : undefined);
  }

  /** Reports whether a wait is over because its holders have been idle for too long. */
  #endWait(blocking: Hold[], scanned: ScannedText, since: number): boolean {
    const { text } = scanned;
    const canLapse = ({ turn }: Hold) => turn === "claim" && !skipsLockedRows(scanned);
    const isIdle = ({ holder }: Hold, patience: number) => holder.running === 0 && performance.now() - Math.max(since, holder.activeAt) >= patience;
    const stuck = blocking.find((hold) => !canLapse(hold) && isIdle(hold, turnPatience));
    if (stuck) {
      this.state.failWithAdvice(
        `${quote(text)} at ${this.resource} waits for the helper that has sent ${quote(stuck.text)}, but that helper has sent nothing for ` +
          `${String(turnPatience / 1000)} seconds. Helpers share one session, so they take turns for its ` +
          `${turnSubjects[stuck.turn]}; end that helper first, or send the statement through it`,
      );
      return true;
    }
    if (!blocking.every((hold) => canLapse(hold) && isIdle(hold, claimPatience))) return false;
    for (const hold of blocking) hold.lapsedFor = text;
    return true;
  }

  #takeTurns({ sender: { loan, transaction, transactions }, parameters }: Work, text: ScannedText, key: string): void {
    const take = (turn: Hold["turn"], holders: readonly Helper[], name = "") => holders.map((holder) => {
      let held = this.#holds.find((hold) => hold.holder === holder && hold.turn === turn && hold.name === name);
      if (!held) this.#holds.push((held = { turn, name, holder, text: text.text, keys: [], locks: new HeldLocks() }));
      if (key && turn !== "claim") held.keys.push(key);
      return held.locks;
    });
    const loans = loan ? [loan] : [];
    // A text can repeat an effect thousands of times.
    for (const { kind, name } of new Map(text.effects.map((effect) => [`${effect.kind} ${effect.name}`, effect])).values()) {
      if (rowEffects.includes(kind)) {
        for (const locks of take("rows", transactions)) if (kind === "locks") locks.addLockingRead(text);
      }
      if (temporaryEffects.includes(kind) && !transaction) take("rows", loans);
      if (kind === "advises") {
        for (const locks of take("advisory locks", name === "session" && loan ? loans : transactions)) locks.addAdvisoryLock(text, parameters);
      }
      if (kind === "configures") take("session", loans);
      if ((kind === "changes" || kind === "cursor") && (name || text.hidesTables)) {
        for (const locks of take("claim", transactions, name)) if (kind === "changes") locks.addTable(name);
      }
    }
  }

  /** A holder that reads a changed row relies on that row's lock, which a lapsed claim no longer replaces. */
  #checkClaims({ transactions }: Sender, text: ScannedText): void {
    for (const hold of this.#holds) {
      if (hold.turn !== "claim" || !transactions.includes(hold.holder)) continue;
      if (hold.name ? !text.hasWord(hold.name) : !text.hasWord("from") && !text.has("changes")) continue;
      const isQuery = hold.name ? !text.writtenTables.has(hold.name) : text.writtenTables.size === 0 && text.hasWord("from");
      hold.hasRead ||= isQuery || text.hasWord("returning");
      if (!hold.hasRead || hold.lapsedFor === undefined) continue;
      this.state.failWithAdvice(
        `${quote(text.text)} at ${this.resource} relies on the locks of ${quote(hold.text)}, but another helper has sent ` +
          `${quote(hold.lapsedFor)} since. Helpers share one session, so their locks do not keep them apart; end one helper before the other begins`,
      );
    }
  }
}

/** Statements with the same key take the same advisory locks, or assign the same settings. Other statements have the key "". */
function findKey(text: ScannedText, parameters: unknown): string {
  return text.has("advises", "configures") ? text.text.replace(lockOptions, "") + inspect(parameters) : "";
}

function countRunning(chain: readonly Helper[] | undefined, change: number): void {
  for (const helper of chain ?? []) helper.running += change;
}

/** Shortens a statement for an error message. */
export function quote(text: string): string {
  return `"${text.slice(0, maxQuoteLength).replace(/\s+/g, " ").trim()}${text.length > maxQuoteLength ? "…" : ""}"`;
}
