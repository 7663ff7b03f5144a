import type { PgClient, PgPool } from "../pg.js";
import type { Lease } from "./lease.js";

/** Uses a client that the program has connected. */
export function lendClient(client: PgClient): Lease {
  if ("native" in client) throw new TypeError("pg-native cannot join; use the Client or Pool of pg itself");
  return { connection: client, isLent: true, open: () => client };
}

/** Takes a client out of a pool until the end of the transaction. */
export async function checkOut(pool: PgPool): Promise<Lease> {
  const client = await pool.connect();
  return {
    connection: client,
    open: (handle) => handle,
    release: (_, isBroken) => {
      client.release(isBroken);
    },
  };
}

export function isPool(source: object): source is PgPool {
  return "totalCount" in source && "connect" in source;
}
