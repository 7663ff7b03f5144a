/** Tracks the handlers of all Fastify servers in this process. */
export declare function watchFastify(): void;
