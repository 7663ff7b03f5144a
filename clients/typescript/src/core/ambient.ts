import { AsyncResource } from "node:async_hooks";

import type { Attempt } from "./attempt.js";
import { runAsBorrower } from "./borrowers.js";
import { currentContext, runBlock, runCallback, runIn, runOutside } from "./context.js";
import type { Block, Route, Router } from "./context.js";
import { runAsNestedBlock } from "./helpers.js";
import type { Registry } from "./registry.js";

/**
 * The transaction that the context carries. Inner blocks join it, and a failed inner block fails the whole transaction.
 * Savepoints would be unsafe here: concurrent blocks share a connection, so one rollback could undo the work of another.
 */
export class Ambient implements Router {
  /** It is false within a test's fixture, where nothing commits. */
  protected readonly hasOutcome: boolean = true;
  // It has the program's own context variables. It must not keep an earlier transaction in memory.
  readonly #origin = runOutside(() => new AsyncResource("GavelTransaction"));

  constructor(
    readonly attempt: Attempt, readonly isolation: string | undefined, readonly idempotencyKey?: string, readonly isReadOnly = false,
  ) {}

  static current(): Ambient | undefined {
    return currentContext().ambient as Ambient | undefined;
  }

  get registry(): Registry {
    return this.attempt.state.registry;
  }

  get isOpen(): boolean {
    return this.attempt.state.phase === "open";
  }

  routeTo(key: object): Route | undefined {
    const registration = this.registry.registrations.get(key);
    if (!registration) return undefined;
    const { resource, source } = registration;
    const { attempt } = this;
    const join = () => attempt.join(resource, source);
    const joinAsBlock = () => {
      const context = { ...currentContext(), helper: undefined, around: undefined, begun: undefined, opening: undefined };
      return this.#origin.runInAsyncScope(() => runIn(context, join));
    };
    return {
      transaction: attempt,
      resource,
      join,
      joinAsBlock,
      client: () => attempt.joined(resource).client(),
      bind: (wrapper) => attempt.joined(resource).bind?.(wrapper) ?? wrapper,
      isOpen: () => this.isOpen && !attempt.state.failure,
      begin: async (isolation) => await this.begin(isolation, () => join().then(() => attempt.joined(resource).readIsolation?.())),
      fail: (reason) => void this.fail(new Error(reason, { cause: attempt.statementError() })),
      refuseUnjoined: () => this.refuseUnjoined(resource),
      deferHook: (hook) => this.hasOutcome && this.isOpen && attempt.hooks.push(hook) > 0,
      runSeparately: (work, isolation) => attempt.settings.runSeparately(resource, work, isolation),
    };
  }

  /** Runs the function of an inner `Gavel.transaction`. */
  async runInner<T>(work: () => Promise<T>, isolation: string | undefined): Promise<T> {
    return await runBlock(await this.begin(isolation), () => runCallback({}, () => runAsBorrower(() => runAsNestedBlock(async () => await work()))));
  }

  /** Makes the transaction roll back, and returns its error. */
  fail(cause: unknown): Error {
    return this.attempt.state.failCall("", cause);
  }

  protected refuseUnjoined(resource: string): Error {
    const advice = `a statement at ${resource} would run outside the transaction, on a connection that was taken earlier; use ` +
      "the registered pool, or gavel.detached";
    this.fail(new TypeError(advice));
    // Libraries change the errors that they get.
    return new TypeError(advice);
  }

  /** `readDefault` returns the level of the one branch that the block is for. */
  protected async begin(isolation: string | undefined, readDefault?: () => Promise<string | undefined>): Promise<Block> {
    const { attempt } = this;
    attempt.checkOpen();
    const block: Block = {
      commit: () => new Promise((resolve) => {
        attempt.checkOpen();
        attempt.openBlocks.delete(block);
        resolve();
      }),
      rollBack: (cause = attempt.statementError()) => {
        if (attempt.openBlocks.delete(block)) this.fail(new Error("an inner transaction has rolled back", { cause }));
        return Promise.resolve();
      },
    };
    attempt.openBlocks.add(block);
    const rank = rankIsolation(isolation);
    try {
      if (rank < 0 || rank <= rankIsolation(this.isolation ?? (readDefault && (await readDefault())))) return block;
      throw new TypeError(`an inner transaction cannot raise the isolation level to ${String(isolation)}; pass isolation to the outer transaction`);
    } catch (error) {
      attempt.openBlocks.delete(block);
      throw this.fail(error);
    }
  }
}

/** Orders the isolation levels, in the spelling of any library. */
function rankIsolation(level = ""): number {
  return [/^repeatable/i, /^serializable/i].findIndex((pattern) => pattern.test(level));
}
