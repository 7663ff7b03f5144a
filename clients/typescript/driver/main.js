// Runs the programs of integration/clients, whose package comment has the protocol. With the argument "traced", pg runs
// under OpenTelemetry. The variable TRACER names a tracer of the soak tests.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

// Programs may ask for the test mode.
process.env.NODE_ENV = "test";
if (process.argv[2] === "traced") await import("./tracing.js");
if (process.env.TRACER) await (await import("./soak/tracers.js")).startTracer(process.env.TRACER);
const { Program } = await import("./program.js");

const packages = { drizzle: "drizzle-orm", prisma: "@prisma/client" };

function versions() {
  const names = ["pg", "pg-client", "pg-wrapper", "pg-traced", "knex", "kysely", "drizzle", "typeorm", "sequelize", "prisma"];
  return Object.fromEntries(names.map((name) => {
    const file = new URL(`node_modules/${packages[name] ?? name.split("-")[0]}/package.json`, import.meta.url);
    return [name, JSON.parse(readFileSync(file, "utf8")).version];
  }));
}

const server = createServer(async (request, response) => {
  try {
    response.end(JSON.stringify(request.url === "/versions" ? versions() : await Program.run(await json(request))));
  } catch (error) {
    response.writeHead(500).end(error.stack);
  }
});
server.keepAliveTimeout = 0;
server.listen(0, "127.0.0.1", () => {
  console.log(`listening http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`);
});
