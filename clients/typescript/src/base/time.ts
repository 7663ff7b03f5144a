import { setTimeout as sleep } from "node:timers/promises";

/** Returns a duration in milliseconds as the API writes it. */
export function formatDuration(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(3)}s`;
}

/** Returns the milliseconds of a duration of the API. */
export function parseDuration(text: string | undefined): number | undefined {
  return text === undefined ? undefined : parseFloat(text) * 1000;
}

/** Waits for between half and all of a time. The jitter avoids repeated collisions. */
export function sleepWithJitter(milliseconds: number): Promise<void> {
  return sleep(milliseconds * (0.5 + Math.random() / 2));
}

/** Waits without keeping the process alive, and reports whether the signal is still not aborted. */
export function sleepUnlessAborted(milliseconds: number, signal: AbortSignal): Promise<boolean> {
  return sleep(milliseconds, true, { signal, ref: false }).catch(() => false);
}

/** Reports whether a promise is fulfilled within a time. Throws its error if it is rejected in that time. */
export function endsWithin(milliseconds: number, promise: PromiseLike<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, milliseconds, false).unref();
    const end = (result: boolean | PromiseLike<boolean>) => {
      clearTimeout(timer);
      resolve(result);
    };
    promise.then(() => end(true), () => end(promise as PromiseLike<never>));
  });
}

/** Calls a function when a promise settles. Unlike `finally` it creates only one promise, and each promise runs the context's hooks. */
export function onSettled<T>(promise: Promise<T>, run: () => void): Promise<T> {
  promise.then(run, run);
  return promise;
}

/** Marks a promise as handled, because its error is also reported in another way. */
export function markHandled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
