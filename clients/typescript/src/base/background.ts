import { AsyncResource } from "node:async_hooks";

import { shareState } from "./shared.js";

const rootContext = shareState("rootContext", new AsyncResource("gavel.Background"));

/** Runs work of the whole client. It must not inherit the trace or the transaction of the request that happens to start it. */
export function runInBackground<T>(run: () => T): T {
  return rootContext.runInAsyncScope(run);
}
