import { AsyncLocalStorage } from "node:async_hooks";

import { abortedBy, CommittedError, LockHeldError, LockLostError, RefusedError } from "./base/errors.js";
import { repairPatches } from "./base/patch.js";
import { StepQueue } from "./base/queue.js";
import { endsWithin } from "./base/time.js";
import { Ambient } from "./core/ambient.js";
import { runBlock, runWith } from "./core/context.js";
import type { Block } from "./core/context.js";
import type { Branch } from "./core/driver.js";
import type { Lock } from "./core/lock.js";
import { testSavepointPrefix } from "./core/savepoints.js";
import { fixtures } from "./libraries/route.js";
import type { Claim } from "./transport/idempotency.js";

/** The test mode of a client. Turning it on throws a TypeError unless NODE_ENV is "test", as Jest and Vitest set it. */
export interface Testing {
  /** Turns the test mode on. The databases then commit one after the other, which is not atomic. */
  readonly localCommits: () => void;
  /** Turns the test mode on, and opens a transaction for all work on each registered pool. Pass it to `beforeEach`. */
  readonly begin: () => Promise<void>;
  /** Rolls back the transactions of `begin`. Pass it to `afterEach`. */
  readonly rollback: () => Promise<void>;
}

export class TestMode implements Testing {
  isOn = false;
  fixture: Fixture | undefined;
  readonly locks = new TestLocks();
  readonly #keyLocks = new TestLocks();
  // The body of each committed idempotency key.
  readonly #bodies = new Map<string, string>();

  constructor(private readonly newFixture: () => Fixture) {}

  readonly localCommits = (): void => {
    if (process.env.NODE_ENV !== "test") throw new TypeError('the test mode does not commit atomically, and needs NODE_ENV="test"');
    this.isOn = true;
  };

  readonly begin = async (): Promise<void> => {
    this.localCommits();
    if (this.fixture) throw new TypeError("another test has not rolled back; concurrent tests need separate clients and pools");
    this.fixture = this.newFixture();
    await this.fixture.open();
  };

  readonly rollback = async (): Promise<void> => {
    const { fixture } = this;
    this.fixture = undefined;
    this.#bodies.clear();
    await fixture?.close();
  };

  /** Runs a transaction unless this client has committed its idempotency key. */
  runOnce<T>({ idempotencyKey, body }: Claim, wait: number, run: () => Promise<T>): Promise<T | undefined> {
    return this.#keyLocks.run(idempotencyKey, async () => {
      if (this.#bodies.get(idempotencyKey) === body) return undefined;
      if (this.#bodies.has(idempotencyKey)) {
        throw new RefusedError("the idempotency key was used before with another body", { reason: "IDEMPOTENCY_KEY_REUSED" });
      }
      this.#bodies.set(idempotencyKey, body);
      return await run().catch((error: unknown) => {
        if (!(error instanceof CommittedError)) this.#bodies.delete(idempotencyKey);
        throw error;
      });
    }, wait);
  }
}

// A separate transaction must not wait for the transaction around it, so each level has its own queue.
const innerQueue = new AsyncLocalStorage<StepQueue>();

/** The transaction around one test. The application's transactions are savepoints in it, and run one at a time. */
export class Fixture extends Ambient {
  protected override readonly hasOutcome = false;
  readonly #resources = [...this.registry.sources.keys()];
  readonly #queue = new StepQueue();
  #savepoints = 0;

  async open(): Promise<void> {
    fixtures.add(this);
    for (const resource of this.#resources) await this.attempt.join(resource);
    // A database that joined later would lack the savepoints.
    this.attempt.joinRefusal = "a test that rolls back can use only the pools that were registered before its begin";
  }

  async close(): Promise<void> {
    fixtures.delete(this);
    await this.attempt.discard();
  }

  override runInner<T>(work: () => Promise<T>, isolation: string | undefined, idempotencyKey?: string, isReadOnly?: boolean): Promise<T> {
    repairPatches();
    const queue = innerQueue.getStore() ?? this.#queue;
    const ambient = new TestTransaction(this.attempt, isolation, idempotencyKey, isReadOnly);
    return queue.add(async () => runBlock(await this.begin(), async () => {
      const run = async () => await work();
      const value = await innerQueue.run(new StepQueue(), () => runWith({ ambient, helper: undefined }, run));
      if (ambient.failure) throw ambient.failure;
      return value;
    }));
  }

  protected override refuseUnjoined(resource: string): Error {
    return new TypeError(`the test could not roll back a statement at ${resource}; take its connection after gavel.testing.begin`);
  }

  protected override async begin(): Promise<Block> {
    const savepoint = testSavepointPrefix + String(++this.#savepoints);
    const rollBack = () => this.#runEverywhere((branch) => branch.execute(`ROLLBACK TO ${savepoint}`));
    const commit = async () => {
      try {
        await this.#runEverywhere((branch) => branch.checkConstraints());
      } catch (error) {
        await rollBack();
        throw error;
      }
    };
    await this.#runEverywhere((branch) => branch.execute(`SAVEPOINT ${savepoint}`));
    return { commit, rollBack };
  }

  async #runEverywhere(run: (branch: Branch) => Promise<unknown>): Promise<void> {
    await Promise.all(this.#resources.map(async (resource) => {
      const branch = this.attempt.joined(resource);
      const earlier = branch.statementError;
      await run(branch).catch(async (error: unknown) => {
        throw await this.attempt.withLibraryClass(abortedBy("", resource, earlier ?? error));
      });
    }));
  }
}

/** A transaction of the application inside a fixture. Its failure leaves the fixture usable. */
class TestTransaction extends Ambient {
  protected override readonly hasOutcome = false;
  readonly isInFixture = true;
  failure: Error | undefined;

  override fail(cause: unknown): Error {
    return (this.failure ??= cause instanceof TypeError ? cause : abortedBy("", "", cause));
  }
}

/** Named locks within one client, in place of the coordinator's locks. */
class TestLocks {
  readonly #released = new Map<string, Promise<void>>();
  #token = 0n;

  async run<T>(name: string, work: (lock: Lock) => Promise<T>, wait: number): Promise<T> {
    const deadline = performance.now() + wait;
    for (let released; (released = this.#released.get(name)); ) {
      const left = deadline - performance.now();
      if (left > 0 && (await endsWithin(left, released))) continue;
      throw new LockHeldError(`lock ${name} is held`, { reason: "LOCK_HELD" });
    }
    const ended = new AbortController();
    this.#released.set(name, new Promise((resolve) => ended.signal.addEventListener("abort", () => resolve())));
    try {
      return await work({ name, token: ++this.#token, signal: ended.signal });
    } finally {
      this.#released.delete(name);
      ended.abort(new LockLostError(`lock ${name} is no longer held: its function has ended`, { reason: "LOCK_LOST" }));
    }
  }
}
