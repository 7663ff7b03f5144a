// A schema with row-level security, and the programs that every library runs on it.
import { randomUUID } from "node:crypto";

/** Creates the schema and its roles. `admin` is a superuser's pool. */
export async function createTenants(admin) {
  const schema = `tenants_${randomUUID().slice(0, 8)}`;
  const [reader, loader, between] = ["reader", "loader", "between"].map((role) => `${schema}_${role}`);
  const visible = `(SELECT coalesce(string_agg(tenant, ' ' ORDER BY tenant), '') FROM ${schema}.document)`;
  await admin.query(`
    CREATE ROLE ${reader} ROLE app; CREATE ROLE ${between} NOINHERIT ROLE app; CREATE ROLE ${loader} ROLE ${between};
    GRANT SET ON PARAMETER session_replication_role TO ${loader};
    CREATE SCHEMA ${schema};
    CREATE TABLE ${schema}.document AS SELECT unnest('{ann,bob,cat}'::text[]) AS tenant;
    ALTER TABLE ${schema}.document ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON ${schema}.document USING (tenant = current_setting('app.tenant', true) OR current_setting('app.staff', true) = 'on');
    CREATE TABLE ${schema}.seen (label text, value text);
    CREATE FUNCTION ${schema}.set_tenant(name text) RETURNS text LANGUAGE sql AS $$ SELECT set_config('app.tenant', name, true) $$;
    CREATE TABLE ${schema}.job ();
    CREATE FUNCTION ${schema}.check_job() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      IF current_setting('app.refuse', true) = 'on' THEN RAISE 'the trigger has refused'; END IF;
      INSERT INTO ${schema}.seen VALUES ('deferred', ${visible});
      RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER check_job AFTER INSERT ON ${schema}.job INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION ${schema}.check_job();
    GRANT ALL ON SCHEMA ${schema} TO PUBLIC; GRANT ALL ON ALL TABLES IN SCHEMA ${schema} TO PUBLIC`);
  return {
    schema, reader, loader, visible,
    deferred: `INSERT INTO ${schema}.job DEFAULT VALUES`,
    setTenant: (tenant) => `SELECT set_config('app.tenant', '${tenant}', true)`,
  };
}

/** Returns the statements with which a program records what it sees. By default, that is the visible tenants. */
export function createLog(admin, { schema, visible }) {
  const summary = "coalesce(jsonb_object_agg(label, value), '{}')";
  return {
    see: (label, expression = visible) => `INSERT INTO ${schema}.seen VALUES ('${label}', ${expression})`,
    takeSeen: async () => (await admin.query(`WITH taken AS (DELETE FROM ${schema}.seen RETURNING *) SELECT ${summary} AS seen FROM taken`)).rows[0].seen,
    /** Returns a statement that checks uncommitted records. */
    expectSeen: (want) => `DO $$ DECLARE seen jsonb := (SELECT ${summary} FROM ${schema}.seen);
      BEGIN ASSERT seen = '${JSON.stringify(want)}', 'the program has seen ' || seen; END $$`,
  };
}

/** Returns programs, each with what it must see. `local` runs a library's transaction, and `run` a query on its pool. */
export function listPrograms({ library, local, run, see, setTenant, reader }) {
  const inTurn = async () => {
    await local("SET LOCAL app.staff = on", see("staff"));
    await local(setTenant("ann"), see("ann"));
    await local(see("no tenant"));
    await local(`SET LOCAL ROLE ${reader}`, "SET LOCAL search_path = pg_catalog", see("own role", "current_user"));
    await run(see("role", "current_user || (SELECT '' FROM acct UNION SELECT '')"));
  };
  const atOnce = () => {
    const waiting = /** @type {((value?: unknown) => void)[]} */ ([]);
    const meet = () => new Promise((resolve) => waiting.push(resolve) === 3 && waiting.forEach((wake) => wake()));
    return Promise.all(["ann", "bob", "cat"].map((tenant) => local(setTenant(tenant), meet, see(tenant))));
  };
  const withinEachOther = () => local(
    setTenant("ann"), () => run(see("pool")), () => local(see("second"), setTenant("bob"), see("bob")),
    (first) => local(setTenant("cat"), () => library.sql(first, see("first"))), see("ann"));
  return [
    [inTurn, { "staff": "ann bob cat", "ann": "ann", "no tenant": "", "own role": reader, "role": "app" }],
    [atOnce, { ann: "ann", bob: "bob", cat: "cat" }],
    [withinEachOther, { "pool": "", "second": "", "bob": "bob", "first": "ann", "ann": "ann" }],
  ];
}
