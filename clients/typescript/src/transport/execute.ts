import type { Answer } from "./api.js";

/** A parameter of a statement. Dates and others are text, in the database's own notation. */
export type Value = null | boolean | number | bigint | string | Uint8Array;

/** One statement at one resource. Its parameters are $1, $2 and so on. */
export interface Statement {
  resource: string;
  sql: string;
  args?: Value[];
  /** If set, the transaction rolls back unless the statement changes or returns exactly so many rows. */
  expectRows?: number;
}

/** What one statement did. */
export interface Result {
  /** Rows that the statement has changed or returned. */
  rowCount: number;
  /** The rows by the names of their columns. A whole number that a `number` cannot hold is a `bigint`. */
  rows: Record<string, Value>[];
}

/** A committed transaction. */
export interface Executed {
  /** Empty if a call with `group` repeats an earlier one. */
  id: string;
  /** One for each statement. Empty if an earlier call with the same key has run them: results are not stored. */
  results: Result[];
  /** Resources that will commit their part when they can: their databases were not reachable. */
  pending: string[];
}

export function encodeStatement({ resource, sql, args = [], expectRows }: Statement): object {
  return { resource, sql, args: args.map(encodeValue), ...(expectRows === undefined ? {} : { expectRows }) };
}

export function decodeResults(answer: Answer): Executed {
  const results = (answer.results ?? []).map(({ rowsAffected = "0", columns = [], rows = [] }) => ({
    rowCount: Number(rowsAffected),
    rows: rows.map(({ values = [] }) => Object.fromEntries(columns.map((c, i) => [c, decodeValue(values[i] ?? {})]))),
  }));
  return { id: answer.transaction?.transactionId ?? "", results, pending: answer.pendingResources ?? [] };
}

function encodeValue(value: Value): object {
  if (value === null) return {};
  if (typeof value === "boolean") return { bool: value };
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return { int64: String(value) };
  if (typeof value === "number") return { double: Number.isFinite(value) ? value : String(value) };
  if (typeof value === "string") return { text: value };
  if (value instanceof Uint8Array) return { bytes: Buffer.from(value).toString("base64") };
  throw new TypeError(`${String(value)} cannot be a parameter; pass it as text, in the database's notation`);
}

function decodeValue(value: Record<string, unknown>): Value {
  const [kind, content] = Object.entries(value)[0] ?? ["null", null];
  if (kind === "int64") return Number.isSafeInteger(Number(content)) ? Number(content) : BigInt(content as string);
  if (kind === "double") return Number(content);
  if (kind === "bytes") return Buffer.from(content as string, "base64");
  return content as Value;
}
