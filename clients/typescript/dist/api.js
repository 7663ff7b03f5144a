"use strict";
// The JSON API of the coordinator: its responses, and how they differ from the responses of a gateway.
Object.defineProperty(exports, "__esModule", { value: true });
exports.CallError = exports.barrierRefusals = void 0;
exports.isBegun = isBegun;
exports.pathOf = pathOf;
exports.parseResponse = parseResponse;
// Codes of refusals that a retry does not change. The call has had no effect.
const finalCodes = [
    "invalid_argument", "not_found", "already_exists", "permission_denied", "failed_precondition", "unimplemented",
    "unauthenticated",
];
// Reasons that leave the effect of a call, or of an earlier call, unknown.
const unknownReasons = ["OUTCOME_UNKNOWN", "IDEMPOTENCY_KEY_BUSY"];
/** Reasons for which a barrier ends the transaction. The coordinator that returns them is active, and has waited already. */
exports.barrierRefusals = ["RESOURCE_UNAVAILABLE", "OVERLOADED"];
/** A call that got an error, or no valid response. */
class CallError extends Error {
    code;
    reason;
    metadata;
    /** The error is the outcome of the transaction. */
    isOutcome;
    /** A retry cannot succeed. A coordinator that has lost its log only sends its clients to the next coordinator. */
    isFinal;
    isTimeout;
    mayHaveEffect;
    constructor(message, code, details = {}) {
        const { reason = "", metadata = {}, isUnsent = false, isTimeout = false, cause } = details;
        super(message, { cause });
        this.code = code;
        this.reason = reason;
        this.metadata = metadata;
        this.isOutcome = (code === "aborted" && reason !== "") || reason === "HEURISTIC_OUTCOME";
        this.isFinal = finalCodes.includes(code) && reason !== "FENCED";
        this.isTimeout = isTimeout;
        this.mayHaveEffect = !isUnsent && (reason ? unknownReasons.includes(reason) : !finalCodes.includes(code));
    }
}
exports.CallError = CallError;
const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const asObject = (value) => (isObject(value) ? value : {});
const asText = (value) => (typeof value === "string" ? value : "");
const isCommitted = ({ transaction }) => asObject(transaction).outcome === "OUTCOME_COMMITTED";
const hasLock = ({ lock }) => isObject(lock);
const isBranchList = (list) => Array.isArray(list) && list.every((one) => asText(asObject(one).resource) !== "");
/** Reports whether a value is a response to BeginTransaction. */
function isBegun(value) {
    const { transactionId, branches = [] } = asObject(value);
    return /^[0-9a-f-]{36}$/.test(asText(transactionId)) && isBranchList(branches);
}
/** For each method, reports whether a body with status 200 comes from a coordinator. */
const validators = {
    BeginTransaction: isBegun,
    EnlistBranch: ({ branches }) => isBranchList(branches),
    CommitTransaction: isCommitted,
    ExecuteTransaction: isCommitted,
    GetTransaction: ({ transaction }) => asText(asObject(transaction).outcome) !== "",
    AwaitCommits: (body) => Object.keys(body).length === 0,
    AwaitDeadlock: ({ cycle }) => Array.isArray(cycle),
    KeepAlive: ({ absentCalls = [] }) => Array.isArray(absentCalls),
    AcquireLock: hasLock,
    RenewLock: hasLock,
    // Nothing depends on these responses: a timeout at the coordinator has the same effect as the call.
    RollbackTransaction: () => true,
    ReleaseLock: () => true,
    // A report may be lost.
    ReportFailures: () => true,
};
function pathOf(method) {
    return `/gavel.v1.${method.endsWith("Lock") ? "LockService" : "TransactionService"}/${method}`;
}
/** Returns the response to a successful call. Throws a CallError for any other status or body. */
function parseResponse(method, request, status, text, origin) {
    if (status === 413)
        throw new CallError("the request is too large; nothing was changed", "invalid_argument");
    if (method === "AwaitCommits" && status === 404 && !text.startsWith("{")) {
        throw new CallError(`${origin} does not have ${method}`, "unimplemented");
    }
    let body, cause;
    try {
        body = JSON.parse(text);
    }
    catch (error) {
        cause = error;
    }
    const checkCommitId = (id) => {
        if (method !== "CommitTransaction" || !id || id === asObject(request).transactionId)
            return;
        throw new CallError(`${origin} answered about another transaction`, "");
    };
    checkCommitId(asObject(asObject(body).transaction).transactionId);
    if (status === 200 && isObject(body) && validators[method](body))
        return body;
    const summary = `${origin} answered HTTP ${String(status)}`;
    if (status === 200 || !isObject(body))
        throw new CallError(`${summary}, and not as a coordinator does`, "", { cause });
    const details = Array.isArray(body.details) ? body.details.map(asObject) : [];
    const info = asObject(details.find(({ type }) => type === "google.rpc.ErrorInfo")?.debug);
    const metadata = Object.fromEntries(Object.entries(asObject(info.metadata)).map(([key, value]) => [key, asText(value)]));
    checkCommitId(metadata.transaction_id);
    throw new CallError(asText(body.message) || summary, asText(body.code), { reason: asText(info.reason), metadata });
}
