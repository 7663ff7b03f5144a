// Each worker moves 1 between the accounts with its number, and prints each attempt and its outcome.
import { writeSync } from "node:fs";

import { AbortedError, InDoubtError, RefusedError, retryable } from "@gavel-tx/client";

import { transfer } from "./bank.mjs";

await Promise.all([1, 2, 3, 4].map(async (id) => {
  for (;;) {
    writeSync(1, "<begun>\n");
    try {
      await transfer(id, id, 1);
      writeSync(1, "<committed>\n");
    } catch (error) {
      if (error instanceof AbortedError || error instanceof RefusedError || retryable(error)) writeSync(1, "<rolled back>\n");
      else if (!(error instanceof InDoubtError)) throw error;
    }
  }
}));
