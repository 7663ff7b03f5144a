/** Refuses a library whose database or driver is another one. */
export function wrongDriver(library: string, got: unknown, use: string): TypeError {
  return new TypeError(`${library} can join only with ${use} (got ${String(got)})`);
}

/** Refuses a transaction that the library would commit. */
export function alreadyBegun(library: string, use: string): TypeError {
  return new TypeError(`a transaction of ${library} cannot join; join ${use}, and use the transaction that join returns`);
}

/** Returns the error of a query that must fail. */
export function catchError(query: PromiseLike<unknown>): PromiseLike<object | undefined> {
  return query.then(() => undefined, (error: unknown) => error as object);
}
