/** A coordinator that `startTestCoordinator` has started. */
export interface TestCoordinator {
    /** The HTTP address, for the client's option `url` or the variable GAVEL_URL. */
    readonly url: string;
    /** Stops the coordinator, and waits for it. Rejects with gavel's output if gavel has failed, or needs over 60 seconds. */
    readonly stop: () => Promise<void>;
}
/**
 * Sets up test databases with `gavel dev`, and starts a coordinator for them on a free port of 127.0.0.1. It runs until
 * `stop` is called or this process ends. Only one coordinator can serve a database at a time. The binary comes from the
 * package `@gavel-tx/bin-OS-CPU`, or from the PATH.
 *
 * @param resources The URL of each database by resource name, with the login of an administrator.
 * @param options `applications` has the roles with which the application logs in. Defaults to the roles of the URLs.
 * @throws TypeError if there are no resources, or a URL is missing.
 * @throws Error with gavel's output if gavel cannot start, or is not ready within 120 seconds.
 */
export declare function startTestCoordinator(resources: Readonly<Record<string, string>>, options?: {
    readonly applications?: readonly string[];
}): Promise<TestCoordinator>;
