// Runs `gavel dev` as a child process that ends with this process.
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { findPackageFile } from "./base/library.js";

// In milliseconds.
const startTimeout = 120_000;
const stopTimeout = 60_000;
const pollInterval = 20;
const maxOutputBytes = 64 << 10;
const binaryPackage = `bin-${process.platform}-${process.arch}`;

/** A coordinator that `startTestCoordinator` has started. */
export interface TestCoordinator {
  /** The HTTP address, for the client's option `url` or the variable GAVEL_URL. */
  readonly url: string;
  /** Stops the coordinator, and waits for it. Rejects with gavel's output if gavel has failed, or needs over 60 seconds. */
  readonly stop: () => Promise<void>;
}

/**
 * Sets up test databases with `gavel dev`, and starts a coordinator for them on a free port of 127.0.0.1. It runs until
 * `stop` is called or this process ends. Only one coordinator can serve a database at a time. The binary comes from the
 * package `@gavel-tx/bin-OS-CPU`, or from the PATH.
 *
 * @param resources The URL of each database by resource name, with the login of an administrator.
 * @param options `applications` has the roles with which the application logs in. Defaults to the roles of the URLs.
 * @throws TypeError if there are no resources, or a URL is missing.
 * @throws Error with gavel's output if gavel cannot start, or is not ready within 120 seconds.
 */
export async function startTestCoordinator(
  resources: Readonly<Record<string, string>>,
  options: { readonly applications?: readonly string[] } = {},
): Promise<TestCoordinator> {
  if (Object.keys(resources).length === 0) throw new TypeError("resources must name at least one database");
  const flags = (options.applications ?? []).map((role) => `--application=${role}`);
  // The application's GAVEL_ variables describe another coordinator.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("GAVEL_")));
  for (const [i, [name, url]] of Object.entries(resources).entries()) {
    if (!url) throw new TypeError(`resource ${name} has no URL`);
    // Other users can read a command line, and the URL may contain a password.
    env[`ADMIN_URL_${String(i)}`] = url;
    flags.push(`--resource=${name}=env:ADMIN_URL_${String(i)}`);
  }
  const dev = new DevProcess(flags, env);
  let stopped: Promise<void> | undefined;
  return { url: await dev.awaitReady(), stop: () => (stopped ??= dev.stop()) };
}

class DevProcess {
  // A pipe would fill up while the event loop is blocked, and would break gavel's shutdown after this process was killed.
  readonly #output = openUnlinkedFile();
  readonly #child: ChildProcess;
  /** How the process has ended. */
  #ending: string | undefined;

  constructor(flags: string[], env: NodeJS.ProcessEnv) {
    const args = ["dev", "--grpc=127.0.0.1:0", "--http=127.0.0.1:0", "--watch-stdin", ...flags];
    const binary = findPackageFile(`@gavel-tx/${binaryPackage}`, "bin/gavel") ?? "gavel";
    this.#child = spawn(binary, args, { env, stdio: ["pipe", this.#output, this.#output] });
    this.#child.on("exit", (code, signal) => (this.#ending = `exited with status ${String(code ?? signal)}`));
    this.#child.on("error", ({ message }) => {
      this.#ending = `could not run (${message}); install the file gavel-tx-${binaryPackage}-*.tgz, or put gavel on the PATH`;
    });
    this.#child.unref();
  }

  async awaitReady(): Promise<string> {
    const findURL = () => /export GAVEL_URL=(\S+).*^ready in/ms.exec(this.#readTail())?.[1];
    const url = await pollForResult(startTimeout, () => this.#ending ?? findURL());
    if (url && !this.#ending) return url;
    const error = this.#describeFailure(this.#ending ?? `was not ready within ${String(startTimeout / 1000)} seconds`);
    await this.#terminateProcess();
    closeSync(this.#output);
    throw error;
  }

  async stop(): Promise<void> {
    const ending = await this.#terminateProcess();
    const error = this.#child.exitCode === 0 ? undefined : this.#describeFailure(ending);
    closeSync(this.#output);
    if (error) throw error;
  }

  async #terminateProcess(): Promise<string> {
    this.#child.stdin?.destroy();
    const ending = await pollForResult(stopTimeout, () => this.#ending);
    if (ending) return ending;
    this.#child.kill("SIGKILL");
    return `did not stop within ${String(stopTimeout / 1000)} seconds`;
  }

  #describeFailure(event: string): Error {
    return new Error([`gavel dev ${event}`, this.#readTail()].filter(Boolean).join(":\n"));
  }

  #readTail(): string {
    const tail = Buffer.alloc(maxOutputBytes);
    const start = Math.max(0, fstatSync(this.#output).size - tail.length);
    return tail.toString("utf8", 0, readSync(this.#output, tail, 0, tail.length, start));
  }
}

/** Returns the first result of `check`, or undefined after the timeout. It reads no clock, because tests fake clocks. */
async function pollForResult(timeout: number, check: () => string | undefined): Promise<string | undefined> {
  for (let waited = 0; waited < timeout; waited += pollInterval) {
    const result = check();
    if (result) return result;
    await sleep(pollInterval);
  }
  return undefined;
}

function openUnlinkedFile(): number {
  const path = join(tmpdir(), `gavel-dev-${randomUUID()}.log`);
  const file = openSync(path, "wx+", 0o600);
  unlinkSync(path);
  return file;
}
