// The headers of client/httptx. The votes have the binary format of txn.AppendVotes.
import { maxBranches } from "../../transport/service.js";
import type { Vote } from "../../transport/service.js";

export const idHeader = "gavel-transaction-id";
export const deadlineHeader = "gavel-deadline";
export const votesHeader = "gavel-votes";

const version = 1;
const voteNames = ["VOTE_UNKNOWN", "VOTE_YES", "VOTE_NO", "VOTE_READ_ONLY"] as const;
const maxReason = 512;
const maxReasons = 4 * maxReason;
const maxHeader = 8 << 10;
const maxUint32 = 2 ** 32 - 1;

/** The transaction of a request. */
export interface Caller {
  readonly id: string;
  /** In milliseconds, if the request has a deadline. */
  readonly timeout: number | undefined;
}

/** Returns the transaction of a request that has an id. Throws for malformed headers. */
export function parseCaller(headers: Record<string, string | string[] | undefined>): Caller {
  const read = (name: string, pattern: RegExp, expected: string) => {
    const [value = "", ...others] = new Set(String(headers[name]).split(",").map((one) => one.trim()));
    if (others.length > 0 || !pattern.test(value)) throw new TypeError(`header ${name} must be ${expected}`);
    return value;
  };
  const id = read(idHeader, /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i, "one transaction id").toLowerCase();
  if (headers[deadlineHeader] === undefined) return { id, timeout: undefined };
  return { id, timeout: Number(read(deadlineHeader, /^0*[1-9]\d{0,18}$/, "one positive number of milliseconds")) };
}

export function encodeVotes(id: string, votes: Vote[]): string {
  const bytes = [...encodePrefix(id)];
  const writeNumber = (value: number | string = 0) => {
    let rest = BigInt(value);
    for (; rest >= 0x80n; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
    bytes.push(Number(rest));
  };
  const writeText = (text: string, limit: number) => {
    const buffer = new Uint8Array(limit);
    const { written } = new TextEncoder().encodeInto(text, buffer);
    writeNumber(written);
    bytes.push(...buffer.subarray(0, written));
    return written;
  };
  writeNumber(votes.length);
  let room = maxReasons;
  for (const { branch, vote, evidence, reason = "", sqlstate = "" } of votes) {
    const { identity, position, xid } = evidence ?? {};
    [branch, voteNames.indexOf(vote), identity?.system, identity?.database, position?.timeline, position?.lsn, xid].forEach(writeNumber);
    room -= writeText(reason, Math.min(room, maxReason));
    writeText(sqlstate, 5);
  }
  return Buffer.from(bytes).toString("base64");
}

/** Returns undefined if the header is malformed, or belongs to another transaction. */
export function decodeVotes(id: string, header: string): Vote[] | undefined {
  const [bytes, prefix] = [Buffer.from(header, "base64"), encodePrefix(id)];
  if (header.length > maxHeader || bytes.toString("base64") !== header) return undefined;
  if (bytes.toString("hex", 0, prefix.length) !== prefix.toString("hex")) return undefined;
  const reader = new Reader(bytes, prefix.length);
  const votes = Array.from({ length: reader.readNumber(maxBranches) }, () => reader.readVote());
  return reader.isComplete && votes.every(({ branch }) => branch > 0) ? votes : undefined;
}

function encodePrefix(id: string): Buffer {
  return Buffer.from([version, ...Buffer.from(id.replaceAll("-", ""), "hex")]);
}

/** Reads votes. After invalid input it returns zeros, and is never complete. */
class Reader {
  constructor(private readonly bytes: Buffer, private offset: number) {}

  get isComplete(): boolean {
    return this.offset === this.bytes.length;
  }

  readVote(): Vote {
    const branch = this.readNumber(maxBranches);
    const vote = voteNames[this.readNumber(voteNames.length - 1)] ?? "VOTE_UNKNOWN";
    const evidence = {
      identity: { system: String(this.#readVarint()), database: this.readNumber(maxUint32) },
      position: { timeline: this.readNumber(maxUint32), lsn: String(this.#readVarint()) },
      xid: String(this.#readVarint()),
    };
    const hasEvidence = vote === "VOTE_YES" || evidence.xid !== "0";
    return { branch, vote, ...(hasEvidence && { evidence }), reason: this.#readText(maxReason), sqlstate: this.#readText(5) };
  }

  readNumber(limit: number): number {
    return Number(this.#readVarint(BigInt(limit)));
  }

  #readText(limit: number): string {
    const length = this.readNumber(limit);
    return this.bytes.toString("utf8", this.offset, (this.offset += length));
  }

  #readVarint(limit = 2n ** 64n - 1n): bigint {
    for (let value = 0n, shift = 0n; shift < 64n; shift += 7n) {
      const byte = this.bytes[this.offset++] ?? 0;
      value |= BigInt(byte & 0x7f) << shift;
      if (value > limit) break;
      if (byte < 0x80) return value;
    }
    this.offset = this.bytes.length + 1;
    return 0n;
  }
}
