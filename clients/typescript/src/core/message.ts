/** A message for a broker. */
export interface Message {
  /** The topic of Kafka, or the subject of NATS: 1 to 249 characters of [A-Za-z0-9._-]. */
  topic: string;
  /** Messages of a topic with equal keys arrive in the order of their commits. Up to 1024 bytes. Defaults to none. */
  key?: string;
  /** Up to 1,000,000 bytes. Text is encoded as UTF-8. Defaults to none. */
  payload?: string | Uint8Array;
  /** Names have 1 to 100 characters of [A-Za-z0-9_-], and values no control characters. Up to 16 KiB as JSON. */
  headers?: Record<string, string>;
}

/** Returns the parameters of `PUBLISH`. Throws a TypeError for a message that cannot be sent. */
export function encodeMessage({ topic, key = "", payload = "", headers = {} }: Message): unknown[] {
  if (typeof topic !== "string" || !/^[A-Za-z0-9._-]{1,249}$/.test(topic)) {
    throw new TypeError("a topic must have 1 to 249 characters of [A-Za-z0-9._-]");
  }
  if (key.includes("\0")) throw new TypeError("a key must not contain a zero byte");
  for (const [name, value] of Object.entries(headers)) checkHeader(name, value);
  const json = JSON.stringify(headers);
  checkSize("a key", key, 1024);
  checkSize("a payload", payload, 1_000_000);
  checkSize("the headers", json, 16 << 10);
  return [topic, key, Buffer.from(payload), json];
}

function checkSize(what: string, content: string | Uint8Array, limit: number): void {
  const size = Buffer.byteLength(content);
  if (size > limit) throw new TypeError(`${what} must have at most ${String(limit)} bytes (got ${String(size)})`);
}

/** Refuses what would end a header early, or change how a broker treats the message. */
function checkHeader(name: string, value: unknown): void {
  if (!/^[A-Za-z0-9_-]{1,100}$/.test(name)) {
    throw new TypeError("the name of a header must have 1 to 100 characters of [A-Za-z0-9_-]");
  }
  if (/^(nats-|gavel_|_watermill)/i.test(name)) throw new TypeError(`header ${name} is reserved`);
  if (typeof value !== "string" || /[^ -~\u0080-\uffff]/.test(value)) {
    throw new TypeError(`header ${name} must be text without control characters`);
  }
}
