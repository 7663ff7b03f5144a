// A stream of mysql2 pauses its connection while the program does not read. With a pool, the program can run other statements
// meanwhile. In a branch they would wait for the stream, whose reader may wait for them. So the stream then buffers its rows.
import { overrideMembers } from "./mysql2.js";
import type { Command, Connection } from "./mysql2.js";

// After this many bytes the stream pauses again, and the other statements wait for its reader.
const maxBytes = 16 * 2 ** 20;

/** Lets the stream of one command read ahead. A `pause` that the program calls itself keeps its effect. */
export class ReadAhead {
  readonly #connection: Connection;
  // The socket's count of bytes at which the stream may pause again.
  #end: number | undefined;
  #isPaused = false;

  /** The command must not have started. */
  constructor(command: Command, connection: Connection) {
    this.#connection = connection;
    const view = overrideMembers(connection, {
      pause: () => {
        this.#isPaused = connection.stream.bytesRead >= (this.#end ?? 0);
        if (this.#isPaused) connection.pause();
      },
      resume: () => this.#resume(),
    });
    // The stream finds its connection in this field.
    Object.defineProperty(command, "_connection", { configurable: true, get: () => view, set: () => undefined });
    command.once("end", () => (this.#isPaused = false));
  }

  /** It may be repeated. */
  start(): void {
    if (this.#end !== undefined) return;
    this.#end = this.#connection.stream.bytesRead + maxBytes;
    // The caller may be a listener of the stream, and `resume` delivers further rows at once.
    process.nextTick(() => this.#isPaused && this.#resume());
  }

  #resume(): void {
    this.#isPaused = false;
    this.#connection.resume();
  }
}
