// Runs the transactions of the serializable storm. integration/isolation/appender_test.go describes the protocol.
import { createInterface } from "node:readline";

import { CommittedError, connect, HeuristicError, InDoubtError, sqlstate } from "@gavel-tx/client";
import pg from "pg";

const config = JSON.parse(process.env.GAVEL_TEST_APPENDER ?? "");
const openPool = (connectionString) => new pg.Pool({ connectionString }).on("error", (error) => console.error(error.message));
const pools = Object.fromEntries(Object.entries(config.DSNs).map(([name, dsn]) => [name, openPool(dsn)]));
const gavel = connect(pools, { url: config.HTTP, globalIsolation: "serializable" });

async function serveRequest({ Worker, Databases, ReadOnly, Calls }) {
  const report = (State, fields = {}) => console.log(JSON.stringify({ Worker, State, ...fields }));
  try {
    await gavel.transaction(Databases, async () => {
      const results = [];
      for (const { Database, List, Value } of Calls) {
        results.push((await pools[Database].query("SELECT run_op($1, $2)", [List, Value])).rows[0].run_op);
      }
      report("committing", { Results: results });
    }, { readOnly: ReadOnly, timeout: config.TimeoutMillis, retries: 0 });
    report("committed");
  } catch (error) {
    // pg reports a lost connection as a plain Error.
    const state = [HeuristicError, CommittedError, TypeError].some((type) => error instanceof type) ? "fault" : "aborted";
    report(error instanceof InDoubtError ? "in doubt" : state, { SQLState: sqlstate(error), Error: String(error) });
  }
}

createInterface(process.stdin).on("line", (line) => serveRequest(JSON.parse(line)));
