"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.encode = encode;
exports.decode = decode;
function encode({ resource, sql, args = [], expectRows }) {
    return { resource, sql, args: args.map(encodeValue), ...(expectRows === undefined ? {} : { expectRows }) };
}
function decode(answer) {
    const results = (answer.results ?? []).map(({ rowsAffected = "0", columns = [], rows = [] }) => ({
        rowCount: Number(rowsAffected),
        rows: rows.map(({ values = [] }) => Object.fromEntries(columns.map((c, i) => [c, decodeValue(values[i] ?? {})]))),
    }));
    return { id: answer.transaction?.transactionId ?? "", results, pending: answer.pendingResources ?? [] };
}
function encodeValue(value) {
    if (value === null)
        return {};
    if (typeof value === "boolean")
        return { bool: value };
    if (typeof value === "bigint" || Number.isSafeInteger(value))
        return { int64: String(value) };
    if (typeof value === "number")
        return { double: Number.isFinite(value) ? value : String(value) };
    if (typeof value === "string")
        return { text: value };
    if (value instanceof Uint8Array)
        return { bytes: Buffer.from(value).toString("base64") };
    throw new TypeError(`${String(value)} cannot be a parameter; pass it as text, in the database's notation`);
}
function decodeValue(value) {
    const [kind, content] = Object.entries(value)[0] ?? ["null", null];
    if (kind === "int64")
        return Number.isSafeInteger(Number(content)) ? Number(content) : BigInt(content);
    if (kind === "double")
        return Number(content);
    if (kind === "bytes")
        return Buffer.from(content, "base64");
    return content;
}
