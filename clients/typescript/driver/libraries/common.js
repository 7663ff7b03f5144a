import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

import pg from "pg";

const require = createRequire(import.meta.url);

export const isMysql = (url) => url.startsWith("mysql:");

/** Returns the address, the options of mysql2, and a function for each new connection. */
export function parseMysqlUrl(url) {
  const init = new URL(url).searchParams.get("init_command");
  return { uri: url.split("?")[0], options: { multipleStatements: true }, setUp: (connection) => void (init && connection.query(init)) };
}

/** Returns a pool of mysql2/promise, or a pool of pg with the listener that pg asks for. */
export function openPool(connectionString, max) {
  if (!isMysql(connectionString)) return new pg.Pool({ connectionString, max }).on("error", () => undefined);
  const { uri, options, setUp } = parseMysqlUrl(connectionString);
  return require("mysql2/promise").createPool({ uri, connectionLimit: max, ...options }).on("connection", setUp);
}

/** The functions that close each library's pool. */
export const closers = {
  pg: (db) => db.end(), knex: (db) => db.destroy(), kysely: (db) => db.destroy(), drizzle: (db) => db.$client.end(),
  typeorm: (db) => db.destroy(), sequelize: (db) => db.close(), prisma: (db) => db.$disconnect(),
};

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

/** Returns the function that gives an error its "native" class. */
export const classifier = (type, isIntegrity) => (error) => {
  if (!(error instanceof type)) return "";
  return isIntegrity(error) ? "integrity" : "error";
};

export const classifyPg = classifier(pg.DatabaseError, ({ code }) => code === "23505");

/** Returns a refusal that joins a library without a part, as an old version would be. */
export const without = (part) => (source, join) => join(new Proxy(source, { has: (target, key) => key !== part && key in target }));
