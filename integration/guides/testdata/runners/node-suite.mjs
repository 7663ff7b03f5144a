import assert from "node:assert/strict";
import { after, test } from "node:test";

import { startTestCoordinator } from "@gavel-tx/client";

import setup from "./coordinator.mjs";
import transfer from "./transfer.cjs";

after(await setup());

test("a transfer commits", transfer);

test("mistakes are refused", async () => {
  await assert.rejects(startTestCoordinator({}), /at least one database/);
  await assert.rejects(startTestCoordinator({ bank_a: undefined }), /bank_a has no URL/);
});
