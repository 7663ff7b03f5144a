// A session never waits for its own locks, so the helpers that share a session take turns instead. "Turns" in
// docs/internals/helpers.md has the rules. A statement is checked when it reaches the front of the session's queue. If it must
// wait, it leaves the queue together with the later statements of its sender.
import { AsyncResource } from "node:async_hooks";

import type { StepQueue } from "../base/queue.js";
import type { Helper } from "./context.js";
import type { ScannedText } from "./effects.js";
import type { Sender } from "./helpers.js";
import type { State } from "./state.js";

// How long a holder may be idle before a wait fails, and before a claim lapses, in milliseconds.
const [turnPatience, claimPatience] = [5000, 1000];
const checkInterval = 100;
const maxQuoteLength = 100;
const temporaryEffects = ["drops", "empties", "keeps", "fills"];
const rowEffects = ["locks", "constraints", ...temporaryEffects];

/** A statement of the program. */
export interface Work {
  readonly sender: Sender;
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
  waitsSince?: number;
}

interface Hold {
  readonly turn: "rows" | "advisory locks" | "session" | "claim";
  /** The table or cursor of a claim. It is "" for the unknown tables of a function. */
  readonly name: string;
  readonly holder: Helper;
  readonly text: string;
  /** The holder has read the claim's table since its change. */
  hasRead?: boolean;
  /** The statement that has stopped waiting for the claim. */
  lapsedFor?: string;
}

/** The turns of one branch. */
export class Turns {
  readonly #watched = new WeakSet<Helper>();
  #holds: Hold[] = [];
  // The requests that have left the session's queue, in order of arrival.
  readonly #waiting: Request[] = [];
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
    if (this.#waiting.length === 0) return;
    await new Promise<void>((resolve) => this.#onEmpty.push(resolve));
    await this.steps.tail;
  }

  /** Checks the waiting statements again. */
  wake(): void {
    if (this.#waiting.length > 0) void this.steps.add(() => this.#runWaiting());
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
      const isFirst = !this.#waiting.some(({ line }) => line === request.line);
      if (isFirst && (await this.#admit(request))) {
        await this.#run(request);
        if (request.work) return;
      } else {
        countRunning(request.work?.sender.chain, -1);
        this.#waiting.push(Object.assign(request, { run: AsyncResource.bind(request.run) }));
      }
      await this.#runWaiting();
    });
  }

  async #runWaiting(): Promise<void> {
    for (let request; (request = await this.#findAdmitted()); ) {
      this.#waiting.splice(this.#waiting.indexOf(request), 1);
      countRunning(request.work?.sender.chain, 1);
      await this.#run(request);
    }
    clearTimeout(this.#timer);
    if (this.#waiting.length > 0) this.#timer = setTimeout(() => this.wake(), checkInterval);
    else for (const resolve of this.#onEmpty.splice(0)) resolve();
  }

  async #findAdmitted(): Promise<Request | undefined> {
    const blocked = new Set<Helper | undefined>();
    for (const request of this.#waiting) {
      if (!blocked.has(request.line) && (await this.#admit(request))) return request;
      blocked.add(request.line);
    }
    return this.state.failure && this.#waiting[0];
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

  /** Reports whether a request can run now, and takes its turns in that case. */
  async #admit(request: Request): Promise<boolean> {
    const { work } = request;
    if (!work || this.state.failure) return true;
    try {
      if (!request.isScanned) request.text = await work.scan();
    } catch (error) {
      this.state.failAt(this.resource, error);
    }
    request.isScanned = true;
    const { text } = request;
    if (!text) return true;
    const blocking = this.#holds.filter((hold) => isBlocking(hold, work.sender, text));
    if (blocking.length > 0 && !this.#endWait(blocking, text, (request.waitsSince ??= performance.now()))) return false;
    this.#takeTurns(work.sender, text);
    this.#checkClaims(work.sender, text);
    return true;
  }

  /** Reports whether a wait is over because its holders have been idle for too long. */
  #endWait(blocking: Hold[], { text }: ScannedText, since: number): boolean {
    const isIdle = ({ holder }: Hold, patience: number) => holder.running === 0 && performance.now() - Math.max(since, holder.activeAt) >= patience;
    const stuck = blocking.find((hold) => hold.turn !== "claim" && isIdle(hold, turnPatience));
    if (stuck) {
      this.state.failWithAdvice(
        `${quote(text)} at ${this.resource} waits for the helper that has sent ${quote(stuck.text)}, but that helper has sent nothing for ` +
          `${String(turnPatience / 1000)} seconds. Helpers share one session, so they take turns for its ` +
          `${stuck.turn === "session" ? "settings" : stuck.turn}; end that helper first, or send the statement through it`,
      );
      return true;
    }
    if (!blocking.every((hold) => hold.turn === "claim" && isIdle(hold, claimPatience))) return false;
    for (const hold of blocking) hold.lapsedFor = text;
    return true;
  }

  #takeTurns({ loan, transaction, transactions }: Sender, text: ScannedText): void {
    const take = (turn: Hold["turn"], holders: readonly Helper[], name = "") => {
      for (const holder of holders) {
        const isHeld = this.#holds.some((hold) => hold.holder === holder && hold.turn === turn && hold.name === name);
        if (!isHeld) this.#holds.push({ turn, name, holder, text: text.text });
      }
    };
    const loans = loan ? [loan] : [];
    for (const { kind, name } of text.effects) {
      if (rowEffects.includes(kind)) take("rows", transactions);
      if (temporaryEffects.includes(kind) && !transaction) take("rows", loans);
      if (kind === "advises") take("advisory locks", name === "session" && loan ? loans : transactions);
      if (kind === "configures") take("session", loans);
      if ((kind === "changes" || kind === "cursor") && (name || text.hidesTables)) take("claim", transactions, name);
    }
  }

  /** A holder that reads a changed row relies on that row's lock, which a lapsed claim no longer replaces. */
  #checkClaims({ transactions }: Sender, text: ScannedText): void {
    for (const hold of this.#holds) {
      if (hold.turn !== "claim" || !transactions.includes(hold.holder) || !text.hasWord(hold.name)) continue;
      hold.hasRead ||= !text.writtenTables.has(hold.name) || text.hasWord("returning");
      if (!hold.hasRead || hold.lapsedFor === undefined) continue;
      this.state.failWithAdvice(
        `${quote(text.text)} at ${this.resource} relies on the locks of ${quote(hold.text)}, but another helper has sent ` +
          `${quote(hold.lapsedFor)} since. Helpers share one session, so their locks do not keep them apart; end one helper before the other begins`,
      );
    }
  }
}

function isBlocking({ turn, name, holder, lapsedFor }: Hold, { loan, line, chain }: Sender, text: ScannedText): boolean {
  if (turn === "session") return holder !== (loan ?? line);
  if (chain.includes(holder)) return false;
  if (turn === "rows") return text.has("changes", ...rowEffects);
  if (turn === "advisory locks") return text.has("advises");
  return lapsedFor === undefined && text.has("changes", "cursor", "locks") && (name === "" || text.hidesTables || text.hasWord(name));
}

function countRunning(chain: readonly Helper[] | undefined, change: number): void {
  for (const helper of chain ?? []) helper.running += change;
}

/** Shortens a statement for an error message. */
export function quote(text: string): string {
  return `"${text.slice(0, maxQuoteLength).replace(/\s+/g, " ").trim()}${text.length > maxQuoteLength ? "…" : ""}"`;
}
