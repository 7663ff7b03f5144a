"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isInstance = isInstance;
exports.wrongDriver = wrongDriver;
exports.alreadyBegun = alreadyBegun;
exports.checkParts = checkParts;
/** Reports whether a value is an instance of a class with this name. No library is imported for `instanceof`. */
function isInstance(value, name) {
    if (typeof value !== "object" || value === null)
        return false;
    const prototype = Object.getPrototypeOf(value);
    return prototype !== null && (prototype.constructor?.name === name || isInstance(prototype, name));
}
/** Refuses a library whose database or driver is another one. */
function wrongDriver(library, got, use) {
    return new TypeError(`${library} can join only with PostgreSQL and ${use} (got ${String(got)}); MariaDB and MySQL need the SDK for Go`);
}
/** Refuses a transaction that the library would commit. */
function alreadyBegun(library, use) {
    return new TypeError(`a transaction of ${library} cannot join; join ${use}, and use the transaction that join returns`);
}
/** Refuses a version of a library that lacks a private part which its adapter uses. */
function checkParts(library, owner, ...parts) {
    const missing = parts.find((part) => !(part in owner));
    if (missing)
        throw new TypeError(`this version of ${library} cannot join, because it has no ${missing}; update gavel`);
}
