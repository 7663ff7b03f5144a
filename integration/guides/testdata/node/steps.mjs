// Runs the code of the TypeScript guides that needs only pg. The argument names the step.
import assert from "node:assert/strict";

import { connect } from "@gavel-tx/client";

import { debit, poolA, poolB, transfer } from "./pools.cjs";

const pools = { bank_a: poolA, bank_b: poolB };
const createClient = () => connect(pools);

const steps = {
  async useTLS() {
    // {{clients.md: tls:}}
    await gavel.register(pools).transaction(["bank_a", "bank_b"], transfer);
  },
  async publish() {
    const gavel = createClient();
    const report = { total: 2000 };
    // {{typescript.md: tx.publish}}
  },
  async commitOnce() {
    const gavel = createClient();
    const order = { id: 815, amount: 30 };
    // {{typescript.md: idempotencyKey}}
  },
  async isolate() {
    const gavel = createClient();
    // {{isolation.md: globalIsolation}}
    assert.equal(total, 2000);
  },
  async useOtherDriver() {
    const gavel = connect();
    const client = await poolA.connect();
    const connection = { run: (sql) => client.query(sql) };
    const work = ({ run }) => run(debit);
    // {{clients.md: tx.beginStatements}}
    client.release();
  },
  async execute() {
    const gavel = connect();
    // {{clients.md: gavel.execute([}}
  },
  async leave() {
    const gavel = createClient();
    const writeAuditEntry = () => poolA.query("INSERT INTO orders (item) VALUES ('audit')");
    const refreshCache = () => poolB.query("INSERT INTO orders (item) VALUES ('cache')");
    const report = assert.ifError;
    const declined = new Error("declined");
    await assert.rejects(gavel.transaction(["bank_a", "bank_b"], async () => {
      await transfer();
      // {{typescript-applications.md: gavel.detached}}
      throw declined;
    }), declined);
  },
};
await steps[process.argv[2]]();
