// Finds the client of pg behind a wrapper, or in the private fields of a library. A probe goes in at the top, and the
// client in whose queue it arrives is the one. The probe never reaches the server.
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { sep } from "node:path";
import { types } from "node:util";

import { endsWithin } from "../base/time.js";
import { answerLocally, isClient, queueOf } from "./pg.js";
import type { Client, PgClient, Query } from "./pg.js";

// How long the first probe waits for the second, in milliseconds. A pool may have to connect for it.
const probeTimeout = 1000;

const probes = new Map<string, (client: Client, query: Query) => void>();
// Clients whose wrapper sends one statement at a time, so that wait is in vain.
const serialized = new WeakSet<Client>();
const watched = new WeakSet();
let isWatching = false;

/**
 * Calls `found` for each client that gets a probe. If the way to the client is synchronous, so is the first call. Two
 * probes at a time show a wrapper around a pool, which gives them to two clients. Returns no promise if the
 * connection is the client.
 */
export function locate(connection: PgClient, count: number, found: (client: Client) => void): Promise<void> | undefined {
  if (types.isProxy(connection)) {
    watchClass(Object.getPrototypeOf(connection));
  } else if (isClient(connection)) {
    found(connection);
    return undefined;
  }
  if (!isWatching) watchLoadedClasses();
  return probe(connection, count, found).then(async (hasArrived) => {
    if (!hasArrived && watchLoadedClasses()) await probe(connection, count, found);
  });
}

/** Takes a probe from the end of a client's queue, if there is one. */
export function takeProbe(client: Client): void {
  if (probes.size === 0 || !isClient(client)) return;
  const query = queueOf(client).at(-1);
  if (typeof query?.text !== "string") return;
  for (const [mark, found] of probes) {
    // A tracer may have added a comment.
    if (!query.text.includes(mark)) continue;
    queueOf(client).pop();
    found(client, query);
  }
}

/** Has the clients of a class report probes, and reports whether the class is new. */
export function watchClass(prototype: unknown): boolean {
  const pulse = (prototype as Partial<Client> | undefined)?._pulseQueryQueue;
  if (typeof pulse !== "function" || watched.has(prototype as Client)) return false;
  watched.add(prototype as Client);
  (prototype as Client)._pulseQueryQueue = function (this: Client) {
    takeProbe(this);
    pulse.call(this);
  };
  return (isWatching = true);
}

function watchLoadedClasses(): boolean {
  return listLoadedPrototypes("pg", "lib", "client.js").map(watchClass).includes(true);
}

/** A program may have loaded several copies of a class of pg, and this package may be unable to import any of them. */
export function listLoadedPrototypes(...path: string[]): unknown[] {
  const suffix = ["", ...path].join(sep);
  return Object.entries(createRequire(process.execPath).cache)
    .filter(([file]) => file.endsWith(suffix))
    .map(([, module]) => (module?.exports as { prototype?: unknown }).prototype);
}

async function probe(connection: PgClient, count: number, found: (client: Client) => void): Promise<boolean> {
  const mark = `/* gavel ${randomUUID()} */`;
  let arrived = 0;
  let complete = (): void => undefined;
  const completed = new Promise<void>((resolve) => (complete = resolve));
  probes.set(mark, (client, query) => {
    if (++arrived === count || serialized.has(client)) complete();
    if (count === 1) answerLocally(query, client);
    else void endsWithin(probeTimeout, completed).then((isComplete) => {
      if (!isComplete) serialized.add(client);
      answerLocally(query, client);
    });
    found(client);
  });
  try {
    await Promise.all(Array.from({ length: count }, () => connection.query(mark)));
  } finally {
    probes.delete(mark);
  }
  return arrived > 0;
}
