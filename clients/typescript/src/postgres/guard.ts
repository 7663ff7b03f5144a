import { EventEmitter } from "node:events";

import { shareState } from "../base/shared.js";
import { markHandled } from "../base/time.js";
import { currentContext, runIn, runOutside, runWith } from "../core/context.js";
import type { Context, Owner } from "../core/context.js";
import { takeProbe } from "./locate.js";
import { answerLocally, displayQuery, withdrawQuery } from "./pg.js";
import type { Client, Query } from "./pg.js";
import { Session } from "./session.js";

const guards = shareState("guards", new WeakMap<Client, Guard>());

/** Returns a handle whose statements the guard gives to one branch. */
export function bindConnection<T extends object>(connection: T, sender: Owner): T {
  return new Proxy(connection, {
    get: (target, key) => {
      const value: unknown = Reflect.get(target, key);
      if (typeof value !== "function" || key === "constructor") return value;
      // The end of the transaction releases the client. Later, `release` would be that of its next user.
      if (key === "release") return () => undefined;
      return (...args: unknown[]) => runWith({ sender }, (): unknown => value.apply(target, args));
    },
  });
}

/**
 * Decides whose statement a client of pg gets. It stays with the client from its first join, because the statements of
 * an ended transaction can arrive at any later time.
 *
 * It sits at the client's queue, below `query`. There all forms of `query` look the same, and a tracer, a wrapper or a
 * bound copy of the method cannot get past it.
 */
export class Guard {
  readonly session: Session;
  readonly client: Client;
  /** For a client of a registered pool: returns the error for a query that must not run without a branch. */
  checkUnjoined: ((query: Query) => Error | undefined) | undefined;
  readonly #promises = new WeakMap<Query, Promise<unknown>>();
  #owner: Owner | undefined;
  #lastArrival: Query | undefined;
  #postponedRelease: (() => void) | undefined;
  // The branches in whose context a pool has lent the client again.
  #exempt: (Owner | undefined)[] = [];

  static of(client: Client): Guard {
    const guard = guards.get(client) ?? new Guard(client);
    guards.set(client, guard);
    return guard;
  }

  private constructor(client: Client) {
    this.client = client;
    this.session = new Session(client, (error) => {
      this.#owner?.lose(error);
      return this.#owner !== undefined;
    });
    client._pulseQueryQueue = (...args) => {
      let taken = takeProbe(client);
      for (const query of this.session.takeArrivals()) taken = this.#admitQuery(query) ? undefined : query;
      this.session.pulse(...args);
      if (taken) displayQuery(client, taken);
    };
    this.#rememberPromises();
    if (client.release) this.#watchPool(client.release);
  }

  /** Whether the client was given back to its pool while a branch had it. */
  get isReleased(): boolean {
    return this.#postponedRelease !== undefined;
  }

  /** Gives the client to a branch, and reports whether it was free. */
  attach(owner: Owner): boolean {
    this.#owner ??= owner;
    return this.#owner === owner;
  }

  detach(owner: Owner): void {
    if (this.#owner !== owner) return;
    const release = this.#postponedRelease;
    this.#owner = this.#postponedRelease = undefined;
    release?.();
  }

  /** Fails a query that was not sent. */
  refuse(query: Query, error: Error): void {
    process.nextTick(() => {
      this.silence(query);
      query.handleError(error, this.client.connection);
    });
  }

  /** Keeps the error of a query from ending the process if the program does not wait for it. */
  silence(query: Query): void {
    const promise = this.#promises.get(query);
    if (promise) void markHandled(promise);
    if (query instanceof EventEmitter) query.on("error", () => undefined);
  }

  /** Gives a query to its branch, refuses it or leaves it to pg. Reports whether pg has it. */
  #admitQuery(query: Query): boolean {
    this.#lastArrival = query;
    const context = currentContext();
    const owner = this.#findSender(context) ?? this.#owner;
    if (!owner) {
      const refusal = this.checkUnjoined?.(query);
      if (refusal) this.refuse(query, refusal);
      else this.session.pass(query);
      return !refusal;
    }
    if (owner.isEnding(context)) {
      if (context.ending?.commitError) this.refuse(query, context.ending.commitError);
      else answerLocally(query, this.client);
    } else {
      const { callback } = query;
      // Statements that a callback sends belong to the same transaction.
      query.callback &&= (...results) => runIn({ ...context, sender: undefined, helper: undefined, isAcquiring: false }, () => callback?.apply(query, results));
      owner.accept(query);
    }
    return false;
  }

  /** A handle is bound to its branch. The context counts only for a client that the program has lent. */
  #findSender({ sender, scopes }: Context): Owner | undefined {
    if (sender?.guard === this) return sender;
    return scopes.map(({ lent }) => lent.get(this)).find((owner) => owner && !this.#exempt.includes(owner));
  }

  #rememberPromises(): void {
    const client = this.client;
    const own = Object.hasOwn(client, "query") ? client.query : undefined;
    client.query = (...args) => {
      // A tracer may patch the class later.
      const result = (own ?? (Object.getPrototypeOf(client) as Client).query).apply(client, args);
      withdrawQuery();
      if (this.#lastArrival && result instanceof Promise) this.#promises.set(this.#lastArrival, result);
      this.#lastArrival = undefined;
      return result;
    };
  }

  /** A pool must not lend a client that is in a branch, and its next user must not inherit a transaction's context. */
  #watchPool(first: (...args: unknown[]) => void): void {
    const postpone = (release: typeof first) => (...args: unknown[]) => {
      const run = () => {
        this.#exempt = [];
        runOutside(() => {
          release.apply(this.client, args);
        });
      };
      if (this.#owner) this.#postponedRelease ??= run;
      else run();
    };
    let current = postpone(first);
    Object.defineProperty(this.client, "release", {
      configurable: true,
      get: () => (currentContext().reserved === this.client.connection ? () => undefined : current),
      set: (release: typeof first) => {
        current = postpone(release);
        // The pool's callback runs in this context, whichever code has asked for the client.
        this.#exempt = currentContext().scopes.map(({ lent }) => lent.get(this));
      },
    });
  }
}
