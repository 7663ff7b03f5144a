// Instruments pg as an application does, before it is loaded.
import assert from "node:assert/strict";
import { createRequire } from "node:module";

import { PgInstrumentation } from "@opentelemetry/instrumentation-pg";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";

new NodeTracerProvider().register();
new PgInstrumentation({ addSqlCommenterCommentToQueries: true }).enable();
assert.ok(createRequire(import.meta.url)("pg").Client.prototype.query.__wrapped, "pg is not instrumented");
