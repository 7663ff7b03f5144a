// The JSON API of the coordinator: its responses, and how they differ from the responses of a gateway.

/** What an answer of the API has, as far as this package reads it. */
export interface Answer {
  transactionId?: string;
  branches?: BranchAnswer[];
  ask?: boolean;
  lease?: string;
  snapshots?: Snapshot[];
  timeout?: string;
  lock?: { token?: string; left?: string; logId?: string };
  transaction?: TransactionAnswer;
  existing?: TransactionAnswer;
  grant?: Grant;
  next?: unknown;
  absentCalls?: string[];
  pendingResources?: string[];
  results?: { rowsAffected?: string; columns?: string[]; rows?: { values?: Record<string, unknown>[] }[] }[];
}

export interface BranchAnswer {
  branch: number;
  resource: string;
  preparedName: string;
  owner?: { role?: string; finisher?: string };
  readOnly?: boolean;
  mayStayAttached?: boolean;
  mayDelegate?: boolean;
  /** The operator has chosen the database as the delegate. */
  shouldDelegate?: boolean;
  at?: { identity?: { system?: string; database?: number }; position?: { timeline?: number } };
}

/** It allows the delegate to commit with a marker. */
export interface Grant {
  /** The content of the marker, in Base64. */
  decision?: string;
  at: NonNullable<BranchAnswer["at"]>;
}

/** A snapshot that the coordinator has exported. */
export interface Snapshot {
  name: string;
  text: string;
}

/** What a vote carries, as the API writes it. */
export interface Evidence {
  xid: string;
  identity: { system: string; database: number };
  position: { timeline: number; lsn: string };
}

export interface TransactionAnswer {
  transactionId: string;
  outcome?: string;
  reason?: string;
  cause?: string;
  sqlstate?: string;
  resource?: string;
  branches?: { branch: number; resource: string; state?: string; released?: boolean }[];
}

// Codes of refusals that a retry does not change. The call has had no effect.
const finalCodes = [
  "invalid_argument", "not_found", "already_exists", "permission_denied", "failed_precondition", "unimplemented",
  "unauthenticated",
];
// Reasons that leave the effect of a call, or of an earlier call, unknown.
const unknownReasons = ["OUTCOME_UNKNOWN", "IDEMPOTENCY_KEY_BUSY"];

/** The calls that global isolation adds. */
export const isolationMethods = ["AwaitCommits", "OpenSnapshots"];
/** Reasons for which such a call ends the transaction. The coordinator that returns them is active, and has waited already. */
export const isolationRefusals = ["RESOURCE_UNAVAILABLE", "OVERLOADED", "READ_EXPIRED"];

interface CallDetails {
  reason?: string;
  metadata?: Record<string, string>;
  isUnsent?: boolean;
  isTimeout?: boolean;
  cause?: unknown;
}

/** A call that got an error, or no valid response. */
export class CallError extends Error {
  readonly reason: string;
  readonly metadata: Record<string, string>;
  /** The error is the outcome of the transaction. */
  readonly isOutcome: boolean;
  /** A retry cannot succeed. A coordinator that has lost its log only sends its clients to the next coordinator. */
  readonly isFinal: boolean;
  readonly isTimeout: boolean;
  mayHaveEffect: boolean;

  constructor(message: string, readonly code: string, details: CallDetails = {}) {
    const { reason = "", metadata = {}, isUnsent = false, isTimeout = false, cause } = details;
    super(message, { cause });
    this.reason = reason;
    this.metadata = metadata;
    this.isOutcome = (code === "aborted" && reason !== "") || reason === "HEURISTIC_OUTCOME";
    this.isFinal = finalCodes.includes(code) && reason !== "FENCED";
    this.isTimeout = isTimeout;
    this.mayHaveEffect = !isUnsent && (reason ? unknownReasons.includes(reason) : !finalCodes.includes(code));
  }

  /** Reports whether the coordinator has refused the call because it has lost one of these resources. */
  isOutageOf(resources: readonly string[] = []): boolean {
    return this.metadata.outage === "true" && resources.some((resource) => resource === this.metadata.resource);
  }
}

type Json = Record<string, unknown>;

const isObject = (value: unknown): value is Json => typeof value === "object" && value !== null && !Array.isArray(value);
const asObject = (value: unknown) => (isObject(value) ? value : {});
const asText = (value: unknown) => (typeof value === "string" ? value : "");
const isCommitted = ({ transaction }: Json) => asObject(transaction).outcome === "OUTCOME_COMMITTED";
const hasOutcome = (transaction: unknown) => !["", "OUTCOME_UNKNOWN"].includes(asText(asObject(transaction).outcome));
const hasGrant = ({ grant }: Json) => asText(asObject(asObject(asObject(grant).at).identity).system) !== "";
const hasLock = ({ lock }: Json) => isObject(lock);
const isBranchList = (list: unknown) => Array.isArray(list) && list.every((one) => asText(asObject(one).resource) !== "");

/** Reports whether a value is a response to BeginTransaction. */
export function isBegun(value: unknown): value is Answer {
  const { transactionId, branches = [] } = asObject(value);
  return /^[0-9a-f-]{36}$/.test(asText(transactionId)) && isBranchList(branches);
}

/** For each method, reports whether a body with status 200 comes from a coordinator. */
const validators = {
  BeginTransaction: isBegun,
  EnlistBranch: ({ branches, transaction }: Json, { attached }: Json) => (attached ? hasOutcome(transaction) : isBranchList(branches)),
  CommitTransaction: (body: Json, { delegate }: Json) => (delegate ? hasGrant(body) : isCommitted(body)),
  ExecuteTransaction: isCommitted,
  GetTransaction: ({ transaction }: Json) => asText(asObject(transaction).outcome) !== "",
  AwaitCommits: (body: Json) => Object.keys(body).length === 0,
  OpenSnapshots: ({ snapshots }: Json) => Array.isArray(snapshots),
  AwaitDeadlock: ({ cycle }: Json) => Array.isArray(cycle),
  KeepAlive: ({ absentCalls = [] }: Json) => Array.isArray(absentCalls),
  AcquireLock: hasLock,
  RenewLock: hasLock,
  // Nothing depends on these responses: a timeout at the coordinator has the same effect as the call.
  RollbackTransaction: () => true,
  ReleaseLock: () => true,
  ReleaseSnapshots: () => true,
  // A report may be lost.
  ReportFailures: () => true,
};

export type Method = keyof typeof validators;

export function pathOf(method: Method): string {
  return `/gavel.v1.${method.endsWith("Lock") ? "LockService" : "TransactionService"}/${method}`;
}

/** Returns the response to a successful call. Throws a CallError for any other status or body. */
export function parseResponse(method: Method, request: object, status: number, text: string, origin: string): Answer {
  if (status === 413) throw new CallError("the request is too large; nothing was changed", "invalid_argument");
  let body: unknown, cause: unknown;
  try {
    body = JSON.parse(text);
  } catch (error) {
    cause = error;
  }
  const checkCommitId = (id: unknown) => {
    if ((method !== "CommitTransaction" && !("attached" in request)) || !id || id === asObject(request).transactionId) return;
    throw new CallError(`${origin} answered about another transaction`, "");
  };
  checkCommitId(asObject(asObject(body).transaction).transactionId);
  if (status === 200 && isObject(body) && validators[method](body, asObject(request))) return body;
  const summary = `${origin} answered HTTP ${String(status)}`;
  if (status === 200 || !isObject(body)) {
    const advice = status === 400 && origin.startsWith("http:") ? "; if the coordinator has TLS, use https://" : "";
    throw new CallError(`${summary}, and not as a coordinator does${advice}`, "", { cause });
  }
  const details = Array.isArray(body.details) ? body.details.map(asObject) : [];
  const info = asObject(details.find(({ type }) => type === "google.rpc.ErrorInfo")?.debug);
  const metadata = Object.fromEntries(Object.entries(asObject(info.metadata)).map(([key, value]) => [key, asText(value)]));
  checkCommitId(metadata.transaction_id);
  throw new CallError(asText(body.message) || summary, asText(body.code), { reason: asText(info.reason), metadata });
}
