/** A message for a broker. */
export interface Message {
    /** The topic of Kafka, or the subject of NATS: 1 to 249 characters of [A-Za-z0-9._-]. */
    topic: string;
    /** Messages of a topic with equal keys arrive in the order of their commits. Up to 1024 bytes. Defaults to none. */
    key?: string;
    /** Up to 1,000,000 bytes. Text is encoded as UTF-8. Defaults to none. */
    payload?: string | Uint8Array;
    /** Names have 1 to 100 characters of [A-Za-z0-9_-], and values no control characters. Up to 16 KiB as JSON. */
    headers?: Record<string, string>;
}
/** Returns the parameters of `PUBLISH`. Throws a TypeError for a message that cannot be sent. */
export declare function encodeMessage({ topic, key, payload, headers }: Message): unknown[];
