"use strict";
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __setModuleDefault = (this && this.__setModuleDefault) || (Object.create ? (function(o, v) {
    Object.defineProperty(o, "default", { enumerable: true, value: v });
}) : function(o, v) {
    o["default"] = v;
});
var __importStar = (this && this.__importStar) || (function () {
    var ownKeys = function(o) {
        ownKeys = Object.getOwnPropertyNames || function (o) {
            var ar = [];
            for (var k in o) if (Object.prototype.hasOwnProperty.call(o, k)) ar[ar.length] = k;
            return ar;
        };
        return ownKeys(o);
    };
    return function (mod) {
        if (mod && mod.__esModule) return mod;
        var result = {};
        if (mod != null) for (var k = ownKeys(mod), i = 0; i < k.length; i++) if (k[i] !== "default") __createBinding(result, mod, k[i]);
        __setModuleDefault(result, mod);
        return result;
    };
})();
Object.defineProperty(exports, "__esModule", { value: true });
exports.idleLimit = void 0;
exports.raiseFences = raiseFences;
exports.setIsolation = setIsolation;
exports.guardBranch = guardBranch;
exports.nameBranch = nameBranch;
exports.limitIdleTime = limitIdleTime;
exports.serverLimit = serverLimit;
exports.tagKeys = tagKeys;
exports.tagOf = tagOf;
exports.checkBranch = checkBranch;
exports.prepareBranch = prepareBranch;
exports.prepareManually = prepareManually;
exports.explainPrepareError = explainPrepareError;
exports.parseEvidence = parseEvidence;
exports.registeredIdentity = registeredIdentity;
exports.fill = fill;
exports.substitute = substitute;
exports.inline = inline;
const text = __importStar(require("./branch-sql.js"));
// The server's limits come after the client's, whose error says more. They are for a process that is paused.
const serverDelay = 1000;
/** Returns the transaction that raises the tokens of locks. `left` is in milliseconds. */
function raiseFences(fences, left) {
    return [
        "BEGIN",
        text.RAISE_MODES,
        fill(text.RAISE_SETTINGS, serverLimit(left), fences[0]?.log ?? ""),
        ...fences.map((fence) => fillFence(text.RAISE_FENCE, fence)),
        text.HOUSEKEEPING,
        "COMMIT",
    ];
}
function setIsolation(level) {
    return level ? [`SET TRANSACTION ISOLATION LEVEL ${level}`] : [];
}
/**
 * Returns the statements that make an open transaction a branch. They take its snapshot. They return a row with the
 * isolation level, and then a row for each fence. The id may be "".
 */
function guardBranch(id, { preparedName, readOnly }, left, fences, history = "queries") {
    const statements = [];
    if (readOnly)
        statements.push("SET TRANSACTION READ ONLY");
    else if (history !== "nothing")
        statements.push(block(history === "leads" ? text.AFTER_LEADS_BLOCK : text.AFTER_QUERIES_BLOCK));
    statements.push(text.DECLARE_GUARD);
    const limit = serverLimit(left);
    statements.push(id ? bind(text.OPEN, preparedName, limit, ...tagKeys(id)) : bind(text.OPEN_UNTAGGED, preparedName, limit));
    // The tag and the time limit must cover a wait for a fence.
    for (const fence of fences)
        statements.push(fillFence(text.CHECK_FENCE, fence));
    return statements;
}
/** Returns the least that makes an open transaction a branch. It takes no snapshot. */
function nameBranch({ readOnly, preparedName }) {
    return (readOnly ? "SET TRANSACTION READ ONLY; " : "") + fill(text.SET_MARKER, preparedName);
}
exports.idleLimit = "idle_in_transaction_session_timeout";
const units = { s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 };
/** Returns a statement without a snapshot for that limit of `guardBranch`. `shown` is the session's value. */
function limitIdleTime(shown, left) {
    const current = parseInt(shown) * (units[shown.replace(/\d+/, "")] ?? 1);
    return fill(text.SET_IDLE_LIMIT, current > 0 && current < left + serverDelay ? shown : serverLimit(left));
}
function serverLimit(left) {
    return `${String(Math.min(Math.max(left, 1) + serverDelay, 2 ** 31 - 1))}ms`;
}
/** Returns the keys of the advisory lock by which the coordinator knows the sessions of a transaction. */
function tagKeys(id) {
    const digits = id.replaceAll("-", "");
    const log = parseInt(digits.slice(7, 12) + digits.slice(13, 16), 16) & 0x7fffffff;
    return [String(log), String(parseInt(digits.slice(24), 16) | 0)];
}
/** Returns the application_name that stands in for that advisory lock. */
function tagOf(id) {
    return `gavel ${id}`;
}
/** Returns a statement that fails unless the open transaction is the branch. */
function checkBranch({ preparedName }) {
    return block(fill(text.CHECK_MARKER_BLOCK, preparedName));
}
/** Returns the statements that prepare a branch. `parseEvidence` reads their last two rows. */
function prepareBranch(branch, marker) {
    const check = bindCheck(text.CHECK, branch, marker);
    return [...beforeCheck(branch), check, text.CLOSE_GUARD, fill(text.PREPARE, branch.preparedName), text.POSITION];
}
/** Returns the statements with which the program ends a branch on its own connection. */
function prepareManually(branch) {
    if (branch.readOnly)
        return [checkBranch(branch), "ROLLBACK"];
    const check = block(inline(bindCheck(text.CHECK_BLOCK, branch, branch)));
    return [...beforeCheck(branch).map(inline), check, fill(text.PREPARE, branch.preparedName)];
}
const featureNotSupported = "0A000";
/** The cures for work that PREPARE rejects, by the server's function that reports it. The message may be translated. */
const cures = {
    AtPrepare_Notify: "call pg_notify after SET LOCAL search_path = public, gavel, pg_catalog, so gavel sends the notification after the " +
        "commit; run LISTEN on a separate connection",
    PreCommit_Portals: "close the cursor before the end of the function, or declare it without WITH HOLD",
    CheckForSessionAndXactLocks: "use different keys for session-level and transaction-level advisory locks",
};
const defaultCure = "move temporary objects, exported snapshots and foreign tables to a transaction at one database, with plainCommit; " +
    "in Sequelize, replace findOrCreate with upsert";
/** Adds the cure to an error of `prepareBranch`. `completed` counts the statements before the error. */
function explainPrepareError(branch, cause, completed) {
    const reword = (code, message) => Object.assign(new Error(message, { cause }), { code });
    if (cause.code === featureNotSupported && completed > beforeCheck(branch).length) {
        return reword(cause.code, `${cause.message} (${cures[cause.routine ?? ""] ?? defaultCure})`);
    }
    switch (completed === beforeCheck(branch).length && cause.code) {
        case text.STATE_ENDED:
            return reword(text.STATE_ENDED_IN_BLOCK, "a COMMIT or ROLLBACK has ended the work before");
        case text.STATE_NO_FINISHER:
            return reword("42501", `the coordinator's role ${branch.owner?.finisher ?? ""} cannot finish the branch; run gavel doctor`);
        case text.STATE_WRONG_DATABASE:
            return reword(text.STATE_WRONG_DATABASE, `the connection for ${branch.resource} leads to another database than the one that is registered ` +
                `(${registeredIdentity(branch)}): correct its address`);
        default:
            return cause;
    }
}
function parseEvidence(rows) {
    const [[xid, identity, timeline], [position]] = rows.slice(-2);
    const [system, database] = identity.split("/");
    const [high, low] = position.split("/");
    return {
        xid,
        identity: { system: String(BigInt.asUintN(64, BigInt(system))), database: Number(database) },
        position: { timeline: parseInt(timeline, 16), lsn: String(BigInt(`0x${high}${low.padStart(8, "0")}`)) },
    };
}
/** Returns the database at which the coordinator looks for a branch, or "" if the coordinator does not say. */
function registeredIdentity({ at }) {
    const { system, database = 0 } = at?.identity ?? {};
    return system ? `${String(BigInt.asIntN(64, BigInt(system)))}/${String(database)}` : "";
}
/** Replaces the parameters of a text by the literals of strings. */
function fill(template, ...values) {
    return substitute(template, values.map(literal));
}
function substitute(template, literals) {
    let result = "";
    let from = 0;
    for (let at; (at = template.indexOf("$", from)) >= 0; from = at + 2) {
        result += template.slice(from, at) + String(literals[Number(template[at + 1]) - 1]);
    }
    return result + template.slice(from);
}
function inline(statement) {
    return typeof statement === "string" ? statement : fill(statement.template, ...statement.values);
}
function bind(template, ...values) {
    return { template, values };
}
function beforeCheck({ owner }) {
    return owner?.role ? [text.RUN_TRIGGERS, bind(text.SET_OWNER, owner.role)] : [text.RUN_TRIGGERS];
}
function bindCheck(template, branch, marker) {
    return bind(template, marker.preparedName, registeredIdentity(branch), branch.owner?.finisher ?? "");
}
function fillFence(template, { name, token }) {
    return fill(template, name, String(BigInt.asIntN(64, token)));
}
function block(body) {
    return `DO ${literal(body)}`;
}
/** The result does not depend on standard_conforming_strings. */
function literal(value) {
    if (!/['\\]/.test(value))
        return `'${value}'`;
    return `${value.includes("\\") ? "E" : ""}'${value.replace(/['\\]/g, "$&$&")}'`;
}
