import { createHash } from "node:crypto";

/** Settings that make a transaction commit at most once. */
export interface IdempotencyOptions {
  /** Identifies the transaction in all processes, while the coordinator retains outcomes: 24 hours by default. 1 to 255 bytes. */
  idempotencyKey?: string | undefined;
  /** The request that the key belongs to, of any size. The same key with another body is refused. Defaults to none. */
  idempotencyBody?: string | Uint8Array | undefined;
}

/** The fields of BeginTransaction for an idempotency key. */
export interface Claim {
  readonly idempotencyKey: string;
  readonly body: string;
}

const maxKeyBytes = 255;

/** Returns undefined without a key. The body becomes the same hash as in the SDK for Go. */
export function encodeClaim({ idempotencyKey, idempotencyBody }: IdempotencyOptions): Claim | undefined {
  if (idempotencyKey === undefined) {
    if (idempotencyBody !== undefined) throw new TypeError("idempotencyBody needs an idempotencyKey");
    return undefined;
  }
  if (typeof idempotencyKey !== "string" || idempotencyKey === "" || Buffer.byteLength(idempotencyKey) > maxKeyBytes) {
    throw new TypeError(`idempotencyKey must be a string of 1 to ${String(maxKeyBytes)} bytes`);
  }
  if (idempotencyBody === undefined) return { idempotencyKey, body: "" };
  if (typeof idempotencyBody !== "string" && !ArrayBuffer.isView(idempotencyBody)) {
    throw new TypeError("idempotencyBody must be a string or a Uint8Array");
  }
  return { idempotencyKey, body: idempotencyBody.length === 0 ? "" : createHash("sha256").update(idempotencyBody).digest("base64") };
}
