import { setTimeout as sleep } from "node:timers/promises";

import { runInBackground } from "../base/background.js";
import { emitWarning } from "../base/errors.js";
import { CallError } from "./api.js";
import type { Coordinators } from "./coordinators.js";

// All times are milliseconds. The probes stop one period after the last transaction.
const probePause = 100;
const probeTimeout = 2000;
const probePeriod = 60_000;
// The active coordinator refuses this id of another log with a final error.
const foreignId = "00000001-0001-8001-8000-000100000001";
// Any other reason concerns only one resource or one request.
const notServing = ["", "STANDBY", "FENCED"];

/** Remembers that no coordinator serves, so work that needs none does not wait. Its probes do not keep the process alive. */
export class Availability {
  #isDown = false;
  #probeUntil = 0;

  constructor(private readonly coordinators: Coordinators) {}

  isDown(): boolean {
    this.#probeUntil = performance.now() + probePeriod;
    return this.#isDown;
  }

  recordFailure(failure: CallError): void {
    if (this.#isDown || !notServing.includes(failure.reason)) return;
    this.#isDown = true;
    emitWarning("no coordinator is available, so a transaction can use only one database", failure);
    void runInBackground(() => this.#awaitCoordinator());
  }

  /** Ends the probes. The next transaction asks the coordinator again. */
  reset(): void {
    this.#isDown = false;
  }

  async #awaitCoordinator(): Promise<void> {
    for (let index = 0; this.#isDown; index++) {
      // The next Begin reports a lasting error.
      const isUp = await this.coordinators.notify("GetTransaction", { transactionId: foreignId }, probeTimeout, index)
        .then(() => true, (error: unknown) => !(error instanceof CallError) || error.isFinal);
      if (isUp || performance.now() > this.#probeUntil) this.reset();
      else await sleep(probePause, undefined, { ref: false });
    }
  }
}
