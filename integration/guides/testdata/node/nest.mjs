// Sends one request to an application of NestJS, whose handler has no transaction code.
import { connect } from "@gavel-tx/client";
import { Controller, Module, Post } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";

import { poolA, poolB, transfer } from "./pools.cjs";

class Transfers {
  async create() {
    await transfer();
  }
}
class Bank {}
Post()(Transfers.prototype, "create", { value: Transfers.prototype.create });
Controller()(Transfers);
Module({ controllers: [Transfers] })(Bank);

const gavel = connect({ bank_a: poolA, bank_b: poolB });
const app = await NestFactory.create(Bank, { logger: ["error"] });
// {{typescript-applications.md: useGlobalInterceptors}}
await app.listen(0, "127.0.0.1");
const { ok } = await fetch(await app.getUrl(), { method: "POST" });
process.exit(ok ? 0 : 1);
