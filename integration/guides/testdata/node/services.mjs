// Calls a service in the same process. The argument is http, express or fastify.
import { once } from "node:events";
import http from "node:http";

import { connect } from "@gavel-tx/client";
import express from "express";

import { poolA as orders } from "./pools.cjs";
import { Account, dataSource } from "./typeorm.mjs";

const credit = () => dataSource.getRepository(Account).increment({ id: "bob" }, "bal", 30);
const handle = (_, response) => credit().then(() => response.end());

async function startService(framework) {
  const address = { host: "127.0.0.1", port: Number(process.env.SERVICE_PORT) };
  const app = express();
  const servers = { express: app };
  const createServer = (listener) => (servers.http = http.createServer(listener));
  // {{typescript-applications.md: app.use(middleware)}}
  app.post("/reservations", handle);
  if (framework !== "fastify") return once(servers[framework].listen(address), "listening");

  const fastify = (await import("fastify")).default();
  // {{typescript-client.md: fastify.addHook}}
  return fastify.post("/reservations", credit).listen(address);
}

await startService(process.argv[2]);
const gavel = connect({ bank_a: orders });
const headers = { "content-type": "application/json" };
const body = "{}";
// {{typescript-applications.md: gavel.wrapFetch}}
process.exit();
