// Finds the client of pg behind a wrapper, or in the private fields of a library. A probe goes in at the top, and the
// client in whose queue it arrives is the one. The probe never reaches the server.
import { randomUUID } from "node:crypto";
import { types } from "node:util";

import { listLoadedPrototypes } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { shareState } from "../base/shared.js";
import { endsWithin } from "../base/time.js";
import { answerLocally, displayQuery, isClient, queueOf, withdrawQuery } from "./pg.js";
import type { Client, PgClient, Query } from "./pg.js";

// How long the first probe waits for the second, in milliseconds. A pool may have to connect for it.
const probeTimeout = 1000;

type OnArrival = (client: Client, answer: () => void) => void;

const probes = shareState("probes", new Map<string, OnArrival>());
// Clients whose wrapper sends one statement at a time, so that wait is in vain.
const serialized = new WeakSet<Client>();
let isWatching = false;

/**
 * Calls `found` for each client that gets a probe. If the way to the client is synchronous, so is the first call. Two
 * probes at a time show a wrapper around a pool, which gives them to two clients. Returns no promise if the
 * connection is the client.
 */
export function locateClient(connection: PgClient, count: number, found: (client: Client) => void): Promise<void> | undefined {
  if (types.isProxy(connection)) {
    watchClass(Object.getPrototypeOf(connection));
  } else if (isClient(connection)) {
    found(connection);
    return undefined;
  }
  if (!isWatching) watchLoadedClasses();
  return sendProbes(connection, count, found).then(async (hasArrived) => {
    if (!hasArrived && watchLoadedClasses()) await sendProbes(connection, count, found);
  });
}

/** Takes a probe from the end of a client's queue, if there is one, and returns it. */
export function takeProbe(client: Client): Query | undefined {
  withdrawQuery();
  const query = probes.size > 0 && isClient(client) ? queueOf(client).at(-1) : undefined;
  const onArrival = findProbe(query?.text);
  if (!query || !onArrival) return undefined;
  queueOf(client).pop();
  onArrival(client, () => answerLocally(query, client));
  return query;
}

/** Has the clients of a class report probes, and reports whether the class is new. */
export function watchClass(prototype: unknown): boolean {
  if (typeof (prototype as Partial<Client> | undefined)?._pulseQueryQueue !== "function") return false;
  isWatching = true;
  // This keeps the usual probe from the tracers of the class. Other probes, as through a bound `query`, reach the queue.
  patchMethod(prototype as Client, "query", (proceed, args, client) => {
    if (probes.size === 0 || args.some((arg) => typeof arg === "function")) return proceed();
    const { text = args[0], callback, submit } = Object(args[0]) as Record<string, unknown>;
    const onArrival = findProbe(text);
    if (!onArrival || callback || submit || !isClient(client)) return proceed();
    const result = { command: null, rowCount: null, rows: [], fields: [] };
    return new Promise((resolve) => onArrival(client, () => setImmediate(resolve, result)));
  });
  return patchMethod(prototype as Client, "_pulseQueryQueue", (proceed, _, client) => {
    const query = takeProbe(client);
    proceed();
    if (query) displayQuery(client, query);
  });
}

function findProbe(text: unknown): OnArrival | undefined {
  // A wrapper may have added a comment.
  for (const [mark, onArrival] of probes) if (typeof text === "string" && text.includes(mark)) return onArrival;
  return undefined;
}

function watchLoadedClasses(): boolean {
  return listLoadedPrototypes("pg", "lib", "client.js").map(watchClass).includes(true);
}

async function sendProbes(connection: PgClient, count: number, found: (client: Client) => void): Promise<boolean> {
  const mark = `/* gavel ${randomUUID()} */`;
  let arrived = 0;
  let complete = (): void => undefined;
  const completed = new Promise<void>((resolve) => (complete = resolve));
  probes.set(mark, (client, answer) => {
    if (++arrived === count || serialized.has(client)) complete();
    if (count === 1) answer();
    else void endsWithin(probeTimeout, completed).then((isComplete) => {
      if (!isComplete) serialized.add(client);
      answer();
    });
    found(client);
  });
  try {
    await Promise.all(Array.from({ length: count }, () => {
      const answered = connection.query(mark);
      withdrawQuery();
      return answered;
    }));
  } finally {
    probes.delete(mark);
  }
  return arrived > 0;
}
