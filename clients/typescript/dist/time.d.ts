/** Returns a duration in milliseconds as the API writes it. */
export declare function formatDuration(milliseconds: number): string;
/** Returns the milliseconds of a duration of the API. */
export declare function parseDuration(text: string | undefined): number | undefined;
/** Waits for between half and all of a time. The jitter avoids repeated collisions. */
export declare function jitter(milliseconds: number): Promise<void>;
/** Waits without keeping the process alive, and reports whether the signal is still not aborted. */
export declare function pause(milliseconds: number, signal: AbortSignal): Promise<boolean>;
/** Reports whether a promise is fulfilled within a time. Throws its error if it is rejected in that time. */
export declare function endsWithin(milliseconds: number, promise: PromiseLike<unknown>): Promise<boolean>;
/** Marks a promise as handled, because its error is also reported in another way. */
export declare function handled<T>(promise: Promise<T>): Promise<T>;
