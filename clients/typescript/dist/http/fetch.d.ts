/** Makes a request in the transaction of the context, if there is one. */
export declare function fetchInContext(send: typeof fetch, input: string | URL | Request, init?: RequestInit): Promise<Response>;
