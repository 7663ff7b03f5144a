"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isInstance = isInstance;
exports.wrongDriver = wrongDriver;
exports.alreadyBegun = alreadyBegun;
exports.unsupportedVersion = unsupportedVersion;
exports.errorOf = errorOf;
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
const minimumVersions = { Drizzle: "0.45", Knex: "3", Kysely: "0.28", Prisma: "7", Sequelize: "6", TypeORM: "0.3" };
function unsupportedVersion(library, missing) {
    return new TypeError(`this version of ${library} cannot join, because it has no ${missing}: install ${library} ${minimumVersions[library]} ` +
        "or newer; docs/reference/libraries.md lists the tested versions");
}
/** Returns the error of a query that must fail. */
function errorOf(query) {
    return query.then(() => undefined, (error) => error);
}
/** Refuses a version of a library that lacks a private part which its adapter uses. */
function checkParts(library, owner, ...parts) {
    const missing = parts.find((part) => !(part in owner));
    if (missing)
        throw unsupportedVersion(library, missing);
}
