// MikroORM 6 runs on Knex, and MikroORM 7 on Kysely. Their adapters route the statements. This file adds the events, the
// propagation, the replicas and reconnection.
import { checkNames } from "../base/library.js";
import type { Library } from "../base/library.js";
import { patchMethod } from "../base/patch.js";
import { runDetached } from "../core/context.js";
import type { Route } from "../core/context.js";
import { runOpening } from "../core/helpers.js";
import type { Routing } from "../core/registry.js";
import { wrongDriver } from "./errors.js";
import { isKnex } from "./knex.js";
import { findRoute, hasLeft, markLocal, parentKeys, recordHandle } from "./route.js";

export const library = {
  title: "MikroORM", packageName: "@mikro-orm/core", minimumVersion: "6",
  names: {
    connection: ["getKnex|getClient", "createKnex|createKysely", "begin", "commit", "rollback", "transactional", "execute"],
  },
} satisfies Library;

interface MikroOrm {
  readonly em: EntityManager;
}

interface EntityManager {
  getDriver(): Driver;
  transactional(run: unknown, options?: { propagation?: string; isolationLevel?: string }): Promise<unknown>;
}

interface Driver {
  getConnection(type?: string): Connection;
}

interface Connection extends Record<"commit" | "rollback", (trx: object, events?: Broadcaster) => Promise<void>> {
  getKnex?(): object;
  getClient(): object;
  createKnex(): unknown;
  createKysely(): unknown;
  begin(options?: { ctx?: object }): Promise<object>;
  transactional(run: () => unknown): Promise<unknown>;
  execute(query: unknown, parameters?: unknown, method?: string, trx?: object): Promise<unknown>;
}

interface Broadcaster {
  dispatchEvent(event: string, trx?: object): Promise<void>;
}

export function isMikroOrm(source: object): source is MikroOrm {
  return "discoverEntity" in source && "em" in source;
}

/** Returns the instance of Knex or Kysely for the primary database. */
export function findQueryBuilder({ em }: MikroOrm): object {
  const connection = em.getDriver().getConnection("write");
  checkNames(library, "connection", connection);
  const builder = connection.getKnex?.() ?? connection.getClient();
  if (isKnex(builder) && builder.client.driverName !== "pg") throw wrongDriver("MikroORM", builder.client.driverName, "PostgreSQL");
  return builder;
}

export function routeMikroOrm(orm: MikroOrm, findRouting: (source: object) => Routing): Routing {
  const driver = orm.em.getDriver();
  const routeQueryBuilder = () => {
    const routing = findRouting(findQueryBuilder(orm));
    parentKeys.set(routing.key, driver);
    routing.install();
  };
  const install = () => {
    routeQueryBuilder();
    const connection = driver.getConnection("write");
    // A reconnection replaces the query builder.
    patchMethod(connection, connection.getKnex ? "createKnex" : "createKysely", (create) => {
      const created = create();
      if (created instanceof Promise) return created.then(routeQueryBuilder);
      routeQueryBuilder();
      return created;
    });
    // A replica would not see the transaction's changes.
    patchMethod(driver, "getConnection", (choose) => (findRoute(driver) ? choose("write") : choose()));
    patchTransactions(driver, connection);
    patchMethod(Object.getPrototypeOf(orm.em) as EntityManager, "transactional", applyPropagation);
  };
  return { key: driver, install };
}

function applyPropagation(
  transactional: () => Promise<unknown>, [, options]: Parameters<EntityManager["transactional"]>, em: EntityManager,
): Promise<unknown> {
  const route = findRoute(em.getDriver());
  if (route && options?.propagation === "requires_new") return route.runSeparately(() => transactional(), options.isolationLevel);
  return route && ["not_supported", "never"].includes(options?.propagation ?? "") ? runDetached(transactional) : transactional();
}

function patchTransactions(driver: Driver, connection: Connection): void {
  // The inner transactions. Savepoints keep their own events.
  const routes = new WeakMap<object, Route>();
  patchMethod(connection, "transactional", (transactional, [run]) => runOpening(() => transactional(markLocal([driver], run))));
  patchMethod(connection, "begin", async (begin, [options]) => {
    checkNotLeft(options?.ctx);
    const [route, trx] = [findRoute(driver), await begin()];
    if (route) recordHandle(trx);
    if (route && !options?.ctx) routes.set(trx, route);
    return trx;
  });
  patchMethod(connection, "execute", async (execute, [, , , trx]) => {
    checkNotLeft(trx);
    return await execute();
  });
  for (const method of ["commit", "rollback"] as const) {
    patchMethod(connection, method, (end, [trx, events]) => {
      const route = routes.get(trx);
      return route && events ? end(trx, deferEvents(route, events)) : end();
    });
  }
}

/** An entity manager cannot leave with the context, because its next flush would also write the changes of its transaction. */
function checkNotLeft(trx: object | undefined): void {
  if (hasLeft(trx)) throw new TypeError("the entity manager belongs to a transaction that this code has left; use em.fork()");
}

/** Replaces the last event of an inner transaction by the events for the outcome. */
function deferEvents(route: Route, events: Broadcaster): Broadcaster {
  const dispatchEvent = async (event: string, trx?: object) => {
    const isDeferred = event.startsWith("after") && route.deferHook(async ({ kind }) => {
      if (kind === "rolled back" && event === "afterTransactionCommit") await events.dispatchEvent("beforeTransactionRollback", trx);
      if (kind !== "unknown") await events.dispatchEvent(kind === "committed" ? event : "afterTransactionRollback", trx);
    });
    if (!isDeferred) await events.dispatchEvent(event, trx);
  };
  return Object.assign(Object.create(events) as Broadcaster, { dispatchEvent });
}
