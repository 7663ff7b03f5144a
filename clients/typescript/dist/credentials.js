"use strict";
var __importDefault = (this && this.__importDefault) || function (mod) {
    return (mod && mod.__esModule) ? mod : { "default": mod };
};
Object.defineProperty(exports, "__esModule", { value: true });
exports.SecurePool = void 0;
exports.authorization = authorization;
exports.closeIdle = closeIdle;
const node_fs_1 = require("node:fs");
const node_https_1 = __importDefault(require("node:https"));
const node_path_1 = require("node:path");
const node_tls_1 = require("node:tls");
const api_js_1 = require("./api.js");
const errors_js_1 = require("./errors.js");
const time_js_1 = require("./time.js");
/** Returns the value of the Authorization header. No error contains the token. */
async function authorization(token, timeout) {
    let value;
    try {
        const result = typeof token === "function" ? token() : token;
        if (typeof result !== "string" && !(await (0, time_js_1.endsWithin)(timeout, Promise.resolve(result))))
            throw new Error("timeout");
        value = await result;
    }
    catch (cause) {
        throw new api_js_1.CallError(`the token function failed: ${(0, errors_js_1.describe)(cause)}`, "", { isUnsent: true, cause });
    }
    if (typeof value === "string" && /^[ -~]+$/.test(value.trim()))
        return `Bearer ${value.trim()}`;
    // A function may have read a file that is being replaced, so its call is retried.
    const code = typeof token === "function" ? "" : "unauthenticated";
    throw new api_js_1.CallError("the token must be one line of printable ASCII characters", code, { isUnsent: true });
}
/** The pool of TLS connections. A new pool replaces it when a certificate file changes. */
class SecurePool {
    #directory;
    #version = "";
    #hasWarned = false;
    #agent;
    constructor(tls) {
        if (typeof tls === "string") {
            this.#directory = tls;
            this.#version = versionOf(tls);
        }
        this.#agent = typeof tls === "string" ? loadAgent(tls) : new node_https_1.default.Agent({ keepAlive: true, ...tls });
    }
    /** Returns the agent for the next request. */
    agent() {
        try {
            if (this.#directory !== undefined)
                this.#reload(this.#directory);
        }
        catch (error) {
            // A renewal writes one file at a time, so the key may not match the certificate yet.
            if (!this.#hasWarned)
                (0, errors_js_1.warn)("the TLS files could not be reloaded, so the previous files stay in use", error);
            this.#hasWarned = true;
        }
        return this.#agent;
    }
    close() {
        closeIdle(this.#agent);
    }
    #reload(directory) {
        const version = versionOf(directory);
        if (version === this.#version)
            return;
        const previous = this.#agent;
        this.#agent = loadAgent(directory);
        this.#version = version;
        this.#hasWarned = false;
        // Running requests finish, and then their connections close.
        previous.maxFreeSockets = 0;
        closeIdle(previous);
    }
}
exports.SecurePool = SecurePool;
function closeIdle(agent) {
    for (const socket of Object.values(agent.freeSockets).flat())
        socket?.destroy();
}
function versionOf(directory) {
    const files = ["ca.pem", "cert.pem", "key.pem"].map((name) => (0, node_fs_1.statSync)((0, node_path_1.join)(directory, name), { throwIfNoEntry: false }));
    return files.map((file) => [file?.ino, file?.size, file?.ctimeMs]).join();
}
function loadAgent(directory) {
    const read = (name) => (0, node_fs_1.readFileSync)((0, node_path_1.join)(directory, name));
    const identity = (0, node_fs_1.existsSync)((0, node_path_1.join)(directory, "cert.pem")) ? { cert: read("cert.pem"), key: read("key.pem") } : {};
    return new node_https_1.default.Agent({ keepAlive: true, secureContext: (0, node_tls_1.createSecureContext)({ ca: read("ca.pem"), ...identity }) });
}
