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
exports.PlanCache = void 0;
// Sends statements in the extended protocol, so the server can keep their plans.
const node_crypto_1 = require("node:crypto");
const text = __importStar(require("./branch-sql.js"));
const statements_js_1 = require("./statements.js");
// A connection that lives for only a few transactions would not gain from prepared statements.
const minTransactions = 3;
const unknownStatement = "26000";
const cachedTexts = [
    "BEGIN", text.DECLARE_GUARD, text.OPEN, text.OPEN_UNTAGGED, text.RUN_TRIGGERS, text.SET_OWNER, text.CHECK, text.CLOSE_GUARD,
    text.POSITION,
];
// A name depends on its text, because two versions of this package may use one session.
const names = new Map(cachedTexts.map((sql) => [sql, `gavel_${(0, node_crypto_1.createHash)("sha256").update(sql).digest("hex").slice(0, 12)}`]));
/** The prepared statements of one connection. A pooler may change the session, so only a direct connection has any. */
class PlanCache {
    isEnabled = false;
    #transactions = 0;
    #prepared = new Set();
    constructor(connection) {
        connection.prependListener("commandComplete", ({ text: tag }) => {
            if (tag === "DISCARD ALL" || tag.startsWith("DEALLOCATE"))
                this.#prepared.clear();
        });
        connection.prependListener("errorMessage", ({ code }) => {
            // After an error, the server skips the remaining Parse messages.
            this.#prepared.clear();
            // A function or a proxy has removed a statement without a command tag, and may do so again.
            if (code === unknownStatement)
                this.isEnabled = false;
        });
    }
    /** Counts a transaction, and reports whether it is time to check that the connection is direct. */
    countTransaction() {
        return ++this.#transactions === minTransactions;
    }
    /** Returns the messages that run statements, without a Sync. */
    encode(statements) {
        return Buffer.from(statements.map((statement) => this.#encodeStatement(statement)).join(""), "latin1");
    }
    #encodeStatement(statement) {
        const { template, values } = typeof statement === "string" ? { template: statement, values: [] } : statement;
        const name = this.isEnabled ? names.get(template) : undefined;
        if (!name)
            return encodeParse("", (0, statements_js_1.inline)(statement)) + encodeExecute("", []);
        if (this.#prepared.has(name))
            return encodeExecute(name, values);
        this.#prepared.add(name);
        // The statement may still exist. Close accepts an unknown name.
        return encodeMessage("C", `S${name}\0`) + encodeParse(name, template) + encodeExecute(name, values);
    }
}
exports.PlanCache = PlanCache;
// The following functions return strings with one character for each byte.
function encodeParse(name, sql) {
    return encodeMessage("P", `${name}\0${encodeText(sql)}\0${encodeInt16(0)}`);
}
/** Returns Bind and Execute for the unnamed portal, with text formats and without a row limit. */
function encodeExecute(name, values) {
    const parameters = values.map(encodeText).map((bytes) => encodeInt32(bytes.length) + bytes).join("");
    const bind = `\0${name}\0${encodeInt16(0)}${encodeInt16(values.length)}${parameters}${encodeInt16(0)}`;
    return encodeMessage("B", bind) + encodeMessage("E", `\0${encodeInt32(0)}`);
}
function encodeMessage(type, body) {
    return type + encodeInt32(4 + body.length) + body;
}
function encodeText(value) {
    return Buffer.byteLength(value) === value.length ? value : Buffer.from(value).toString("latin1");
}
function encodeInt32(value) {
    return encodeInt16(value >>> 16) + encodeInt16(value & 0xffff);
}
function encodeInt16(value) {
    return String.fromCharCode(value >>> 8, value & 0xff);
}
