// Holds a coordinator until a line of input arrives.
import { once } from "node:events";

import { startTestCoordinator } from "@gavel-tx/client";

const banks = { bank_a: process.env.BANK_A, bank_b: process.env.BANK_B };
const coordinator = await startTestCoordinator(banks, { applications: ["app"] });
console.log("run has started");
await once(process.stdin, "data");
await coordinator.stop();
await coordinator.stop();
console.log("run has stopped");
