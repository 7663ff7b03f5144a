// The helpers of each library. A handle is the library's object for a pool, a connection or a transaction.
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";

import * as lockedKysely from "kysely";

import { between, isMysql, openPool } from "../libraries/common.js";
import { library as drizzle } from "../libraries/drizzle.js";
import { library as knex } from "../libraries/knex.js";
import { library as kysely } from "../libraries/kysely.js";
import { library as pg, statements } from "../libraries/pg.js";
import { library as prisma } from "../libraries/prisma.js";
import { library as sequelize } from "../libraries/sequelize.js";
import { library as typeorm } from "../libraries/typeorm.js";

/** The tenants that the listeners set. */
export const [beginKey, acquireKey] = [new AsyncLocalStorage(), new AsyncLocalStorage()];
const poolSize = 8;
const loadOrm = (name) => createRequire(`${process.env.ORM_MODULES}/`)(name);
const importNewest = (name) => import(createRequire(`${process.env.NEWEST_MODULES}/`).resolve(name));
const setTenant = (key, isLocal) => `SELECT set_config('app.tenant', '${key}', ${isLocal})`;
const runAtBegin = (run) => beginKey.getStore() && run(setTenant(beginKey.getStore(), true));
/** Takes the result of pg or mysql2. */
const rowsOf = (result) => result.rows ?? result[0];

/** Adds listeners that give a connection its tenant. A failed statement also fails the program's next statement. */
function listen(pool, acquire = "acquire", release = "release") {
  const changed = new WeakSet();
  const send = (client, text) => client.query(text).catch((error) => console.error(error));
  pool.on(acquire, (...args) => acquireKey.getStore() && changed.add(args.at(-1)) && send(args.at(-1), setTenant(acquireKey.getStore(), false)));
  pool.on(release, (...args) => changed.delete(args.at(-1)) && send(args.at(-1), "RESET app.tenant"));
}

function describeTypeOrm(open) {
  return {
    async open(url) {
      const source = await open(url, poolSize);
      source.subscribers.push({ afterTransactionStart: ({ queryRunner }) => runAtBegin((text) => queryRunner.query(text)) });
      if (!isMysql(url)) listen(source.driver.master);
      return source;
    },
    sql: typeorm.sql, read: typeorm.sql, helper: typeorm.local, savepoint: typeorm.nested, helperOn: typeorm.nested,
    async connection(source, run) {
      const runner = source.createQueryRunner();
      await runner.connect().then(() => run(runner.manager)).finally(() => runner.release());
    },
  };
}

/** `load` returns the module of one version. */
function describeKysely(load) {
  const send = async (db, text) => (await load()).sql.raw(text).execute(db);
  return {
    async open(url) {
      const [{ Kysely, MysqlDialect, PostgresDialect }, pool] = [await load(), openPool(url, poolSize)];
      const dialect = isMysql(url) ? new MysqlDialect({ pool: pool.pool }) : new PostgresDialect({ pool });
      return Object.assign(new Kysely({ dialect }), { pool: pool.pool });
    },
    findSource: kysely.findSource, sql: send, helper: kysely.local, helperOn: kysely.local,
    read: async (db, text) => (await send(db, text)).rows,
    connection: (db, run) => db.connection().execute(run),
    // Only a controlled transaction has methods for savepoints.
    savepoint: (trx, run, name) => libraries.pg.savepoint({ query: (text) => send(trx, text) }, () => run(trx), name),
  };
}

function describeMikroOrm(load) {
  return {
    open: async (clientUrl) => (await load("@mikro-orm/postgresql")).MikroORM.init({
      clientUrl, entities: [], discovery: { warnWhenNoEntities: false }, ensureDatabase: false, pool: { min: 0, max: poolSize },
      subscribers: [{ afterTransactionStart: ({ em, transaction }) => runAtBegin((text) => em.getConnection().execute(text, [], "all", transaction)) }],
    }),
    direct: (orm) => orm.em.fork({ disableContextResolution: true }),
    sql: (em, text) => em.execute(text), read: (em, text) => em.execute(text),
    helper: (orm, run) => orm.em.fork({ disableContextResolution: true }).transactional(run),
    savepoint: (em, run) => em.transactional(run),
  };
}

export const libraries = {
  pg: {
    open(url) {
      const pool = pg.open(url, poolSize);
      if (!isMysql(url)) listen(pool);
      return pool;
    },
    sql: pg.sql, helper: pg.local, helperOn: statements.local,
    read: async (client, text) => rowsOf(await client.query(text)),
    savepoint: (client, run, name) => between(client, [`SAVEPOINT ${name}`, `RELEASE SAVEPOINT ${name}`, `ROLLBACK TO ${name}`], run),
    async connection(pool, run) {
      const client = await (pool.getConnection?.() ?? pool.connect());
      await run(client).finally(() => client.release());
    },
  },
  knex: {
    open: (url) => knex.open(url, poolSize),
    sql: knex.sql, helper: knex.local, savepoint: knex.nested,
    read: async (db, text) => rowsOf(await db.raw(text)),
  },
  kysely: describeKysely(() => lockedKysely),
  "kysely-0.29": describeKysely(() => importNewest("kysely")),
  drizzle: {
    open: (url) => drizzle.open(url, poolSize),
    sql: drizzle.sql, helper: drizzle.local, savepoint: drizzle.nested,
    read: async (db, text) => rowsOf(await drizzle.sql(db, text)),
  },
  typeorm: describeTypeOrm(typeorm.open),
  "typeorm-0.3": describeTypeOrm((url) => new (loadOrm("typeorm").DataSource)({ type: "postgres", url, poolSize }).initialize()),
  sequelize: {
    open: (url) => sequelize.open(url, poolSize),
    direct: sequelize.direct, sql: sequelize.sql, helper: sequelize.local, savepoint: sequelize.nested,
    read: async (db, text) => (await sequelize.sql(db, text))[0],
  },
  prisma: {
    open: (url) => prisma.open(url, poolSize),
    sql: prisma.sql, helper: prisma.local, savepoint: prisma.nested,
    read: (db, text) => db.$queryRawUnsafe(text),
  },
  "mikro-orm": describeMikroOrm(loadOrm),
  "mikro-orm-7": describeMikroOrm(importNewest),
};
