import { emitWarning } from "../base/errors.js";
import { currentContext, runIn } from "./context.js";

let hasChecked = false;

/** Warns once if the runtime starts a returned lazy query outside its context, as Bun 1.3.14 does. */
export async function checkRuntime(): Promise<void> {
  if (hasChecked) return;
  hasChecked = true;
  const context = { scopes: [], locks: [] };
  const lazyQuery = { then: (resolve: (isKept: boolean) => void) => resolve(currentContext() === context) };
  const isKept = await runIn(context, async () => {
    await Promise.resolve();
    return lazyQuery;
  });
  if (isKept) return;
  emitWarning(
    `${nameRuntime()} loses the transaction when a function returns a query without awaiting it, so that query commits on its own`,
    'use Node.js, Deno 2.9 or Bun 1.5 or newer, or write "return await" before each such query',
  );
}

function nameRuntime(): string {
  const { bun, deno, node } = process.versions;
  if (bun) return `Bun ${bun}`;
  return deno ? `Deno ${deno}` : `this runtime (Node.js ${node})`;
}
