import assert from "node:assert/strict";
import test from "node:test";

import { connect } from "@gavel-tx/client";

import { Coordinators } from "../dist/transport/coordinators.js";
import { begun, committed, coordinator } from "./coordinator.mjs";

test("a slow commit suspends prefetching until a commit is fast", async (t) => {
  const durations = [0, 0, 300, 300, 0, 0];
  const prefetches = [];
  let now = 0;
  t.mock.method(performance, "now", () => now);
  t.mock.method(Coordinators.prototype, "call", (method, _request, _limits, hints) => {
    if (method === "BeginTransaction") return Promise.resolve(begun()[1]);
    prefetches.push(hints.nextBegin !== undefined);
    now += durations.shift() ?? 0;
    return Promise.resolve(committed[1]);
  });
  const gavel = connect({}, { url: (await coordinator(t)).url });
  // All transactions begin at once, so the client is busy. Each commits after its predecessor.
  let last = Promise.resolve();
  for (let left = durations.length; left > 0; left--) {
    const previous = last;
    last = gavel.transaction(["bank_a", "bank_b"], () => previous);
  }
  await last;
  assert.deepEqual(prefetches, [false, true, true, false, false, true]);
});
