import { existsSync, readFileSync, statSync } from "node:fs";
import type { Agent } from "node:http";
import https from "node:https";
import { join } from "node:path";
import { createSecureContext } from "node:tls";

import { describeError, createWarnOnce } from "../base/errors.js";
import { endsWithin } from "../base/time.js";
import { CallError } from "./api.js";

/**
 * Files in PEM, or a directory with ca.pem, cert.pem and key.pem, as `gavel init certs` creates it. With a token, the
 * authority is enough. The client reloads the files of a directory when they change.
 */
export type TLS = string | Pick<https.AgentOptions, "ca" | "cert" | "key">;

/** A bearer token, or a function that returns the current token. */
export type Token = string | (() => string | Promise<string>);

// The limit for a file of certificates or a key, in bytes.
const maxFileSize = 16 << 20;

/** Returns the value of the Authorization header. No error contains the token. */
export async function buildAuthorization(token: Token, timeout: number): Promise<string> {
  let value: unknown;
  try {
    const result = typeof token === "function" ? token() : token;
    if (typeof result !== "string" && !(await endsWithin(timeout, Promise.resolve(result)))) throw new Error("timeout");
    value = await result;
  } catch (cause) {
    throw new CallError(`the token function failed: ${describeError(cause)}`, "", { isUnsent: true, cause });
  }
  if (typeof value === "string" && /^[ -~]+$/.test(value.trim())) return `Bearer ${value.trim()}`;
  // A function may have read a file that is being replaced, so its call is retried.
  const code = typeof token === "function" ? "" : "unauthenticated";
  throw new CallError("the token must be one line of printable ASCII characters", code, { isUnsent: true });
}

/** The pool of TLS connections. A new pool replaces it when a certificate file changes. */
export class SecurePool {
  readonly #directory: string | undefined;
  #version = "";
  #warnOnce = createWarnOnce();
  #agent: https.Agent;

  constructor(tls: TLS | undefined) {
    if (typeof tls === "string") {
      this.#directory = tls;
      this.#version = readFileVersions(tls);
    }
    this.#agent = typeof tls === "string" ? loadAgent(tls) : createAgent(tls);
  }

  /** Returns the agent for the next request. */
  agent(): https.Agent {
    try {
      if (this.#directory !== undefined) this.#reloadFiles(this.#directory);
    } catch (error) {
      // A renewal writes one file at a time, so the key may not match the certificate yet.
      this.#warnOnce("the TLS files could not be reloaded, so the previous files stay in use", error);
    }
    return this.#agent;
  }

  close(): void {
    closeIdle(this.#agent);
  }

  #reloadFiles(directory: string): void {
    const version = readFileVersions(directory);
    if (version === this.#version) return;
    const previous = this.#agent;
    this.#agent = loadAgent(directory);
    this.#version = version;
    this.#warnOnce = createWarnOnce();
    // Running requests finish, and then their connections close.
    previous.maxFreeSockets = 0;
    closeIdle(previous);
  }
}

export function closeIdle(agent: Agent): void {
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
}

function readFileVersions(directory: string): string {
  const files = ["ca.pem", "cert.pem", "key.pem"].map((name) => statSync(join(directory, name), { throwIfNoEntry: false }));
  return files.map((file) => [file?.ino, file?.size, file?.ctimeMs]).join();
}

function loadAgent(directory: string): https.Agent {
  const read = (name: string) => {
    const path = join(directory, name);
    if (statSync(path).size > maxFileSize) throw new RangeError(`${path} must be at most ${String(maxFileSize)} bytes`);
    return readFileSync(path);
  };
  const identity = existsSync(join(directory, "cert.pem")) ? { cert: read("cert.pem"), key: read("key.pem") } : {};
  return createAgent({ secureContext: createSecureContext({ ca: read("ca.pem"), ...identity }) });
}

/** Without ALPN, a gRPC port would close the connection silently. */
function createAgent(options: https.AgentOptions | undefined): https.Agent {
  return new https.Agent({ keepAlive: true, ALPNProtocols: ["http/1.1"], ...options });
}
