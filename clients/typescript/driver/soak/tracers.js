// Starts a tracer as an application does, before pg is loaded. Its output goes to a mock in this process, and nowhere else.
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";

const require = createRequire(import.meta.url);
const requireTracer = createRequire(`${process.env.SOAK_MODULES}/`);

/** What the mock has received. */
export let output = "";

const starters = {
  datadog(port) {
    const disabled = ["INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING", "FEATURE_FLAGS", "RUNTIME_METRICS"];
    for (const feature of disabled) process.env[`DD_${feature}_ENABLED`] = "false";
    Object.assign(process.env, { DD_TRACE_AGENT_URL: `http://127.0.0.1:${port}`, DD_DOGSTATSD_PORT: port });
    // With this mode, each statement starts with a comment.
    const tracer = requireTracer("dd-trace").init({ dbmPropagationMode: "full", flushInterval: 100, plugins: false, startupLogs: false });
    tracer.use("pg").use("http", { server: false });
    return { trace: (resource, work) => tracer.trace("request", { resource }, () => work()), activeSpan: () => tracer.scope().active() };
  },
  opentelemetry() {
    const { NodeTracerProvider, SimpleSpanProcessor } = require("@opentelemetry/sdk-trace-node");
    const { PgInstrumentation } = require("@opentelemetry/instrumentation-pg");
    const { trace } = require("@opentelemetry/api");
    const exporter = {
      export(spans, done) {
        output += JSON.stringify(spans.map(({ name, attributes }) => [name, attributes]));
        done({ code: 0 });
      },
      shutdown: () => Promise.resolve(),
    };
    new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
    new PgInstrumentation({ addSqlCommenterCommentToQueries: true }).enable();
    return {
      trace: (name, work) => trace.getTracer("test").startActiveSpan(name, (span) => work().finally(() => span.end())),
      activeSpan: () => trace.getActiveSpan(),
    };
  },
  sentry(port) {
    const sentry = requireTracer("@sentry/node");
    sentry.init({
      dsn: `http://test@127.0.0.1:${port}/1`, tracesSampleRate: 1, sendClientReports: false, spotlight: false,
      registerEsmLoaderHooks: false, defaultIntegrations: false,
      integrations: [
        sentry.postgresIntegration(), sentry.httpIntegration({ disableIncomingRequestSpans: true, trackIncomingRequestsAsSessions: false }),
      ],
    });
    return { trace: (name, work) => sentry.startSpan({ name }, work), activeSpan: sentry.getActiveSpan };
  },
};

export async function startTracer(name) {
  // Inherited settings could name another receiver, or a proxy.
  for (const variable of Object.keys(process.env)) {
    if (/^(?:DD_|OTEL_|SENTRY_|https?_proxy$)/i.test(variable)) Reflect.deleteProperty(process.env, variable);
  }
  const mock = createServer(async (request, response) => {
    request.socket.unref();
    const body = await buffer(request);
    output += (request.headers["content-encoding"] === "gzip" ? gunzipSync(body) : body).toString("latin1");
    response.end("{}");
  });
  await once(mock.listen(0, "127.0.0.1"), "listening");
  mock.unref();
  const tracer = starters[name](/** @type {import("node:net").AddressInfo} */ (mock.address()).port);
  require("pg"); // The tracers hook into require.
  return tracer;
}
