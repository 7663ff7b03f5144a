import { fileURLToPath } from "node:url";

import pg from "pg";

/** Returns a pool with the listener that pg asks for. */
export const openPool = (connectionString) => new pg.Pool({ connectionString }).on("error", () => undefined);

/** Settings for MySQL. What is refused never connects, so they lead nowhere. */
export const nowhere = { socketPath: fileURLToPath(new URL("no-server", import.meta.url)) };

export const mysqlPool = async () => (await import("mysql2")).createPool(nowhere);

/** Runs a function between two statements, or a third one if it fails. */
export async function between(client, [begin, commit, rollback], run) {
  await client.query(begin);
  try {
    await run(client);
  } catch (error) {
    await client.query(rollback);
    throw error;
  }
  await client.query(commit);
}
