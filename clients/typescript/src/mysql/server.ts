import type { BranchAnswer, Evidence } from "../transport/api.js";

/** Returns an error for a check of this package. */
export function createError(code: string, message: string, cause?: unknown): Error {
  return Object.assign(new Error(message, { cause }), { code });
}

/** The server, database and session behind a connection, at one moment. */
export class Server {
  readonly id: string;
  readonly session: string;
  /** XA PREPARE detaches the branch from its session. */
  readonly detaches: boolean;
  readonly waitTimeout: string;
  /** It changes with the session, the database, and the settings that are checked. */
  readonly fingerprint: string;
  /** It tells this run of the server from a later run, which reuses the numbers of sessions. */
  readonly runMark: string;
  /** The checksum of the current database's name. */
  readonly database: number;
  readonly #version: string;
  readonly #row: readonly string[];

  /** Takes a row of READ_SERVER or IDENTIFY. */
  constructor(row: readonly string[]) {
    this.#row = row;
    this.#version = this.#readColumn(0);
    this.id = this.#readColumn(8);
    this.session = this.#readColumn(9);
    this.detaches = this.#isOn(10);
    this.waitTimeout = this.#readColumn(11);
    this.fingerprint = this.#readColumn(13);
    this.database = Number(this.#readColumn(14));
    this.runMark = this.#readColumn(15);
  }

  get isMariaDb(): boolean {
    return this.#version.includes("MariaDB");
  }

  /** The row is a row of IDENTIFY. */
  get hasIdentity(): boolean {
    return this.#readColumn(16) !== "";
  }

  /** The operator has run `gavel init markers` for the database. */
  get hasOptedIn(): boolean {
    return this.#readColumn(18) === "1";
  }

  /** With a binary log, a crash of MariaDB 11.8 turns an acknowledged ONE PHASE commit into a prepared branch. */
  get canCommitInOnePhase(): boolean {
    return !(this.isMariaDb && this.#isOn(4));
  }

  /** Takes a later row of READ_SERVER. Throws if the session or the database has changed. */
  update(row: readonly string[]): Server {
    const current = new Server([...row, ...this.#row.slice(row.length)]);
    if (current.session !== this.session) throw createError("55000", "the session behind the connection has changed: connect without a pooler");
    if (current.database === this.database) return current;
    throw createError("3D000", "the current database has changed within the transaction: name the database in the pool, and remove USE");
  }

  /** Reports whether the identity was read, and is the identity of the branch's resource. */
  isRegistered({ at }: Pick<BranchAnswer, "at">): boolean {
    if (!this.hasIdentity) return false;
    const [registered, { system, database }] = [at?.identity, this.#identity];
    return !registered?.system || (registered.system === system && registered.database === database);
  }

  checkRegistered(branch: BranchAnswer): void {
    if (this.isRegistered(branch)) return;
    throw createError("3D000", `the connection for ${branch.resource} leads to another database than the one that is registered: correct its address`);
  }

  /** Throws if a prepared branch could be lost, or could not be finished. */
  checkCanPrepare(): void {
    if (this.#isOn(2)) throw createError("25006", "the server is read-only: point the address at the primary");
    if (this.#readColumn(3) !== "1") {
      throw createError("55000", "a crash could lose a prepared branch: SET GLOBAL innodb_flush_log_at_trx_commit = 1");
    }
    if (this.#isTooOld) {
      throw createError("55000", `server version ${this.#version} may lose prepared branches: upgrade to MySQL 8.0.30, MariaDB 10.5.2 or later`);
    }
    if (this.#isOn(6) || this.#isOn(7)) {
      throw createError("55000", "binlog_format is STATEMENT, which does not support prepared branches: set it to ROW for the server and the session");
    }
  }

  /** Takes the number of the branch's row. */
  buildEvidence(xid: string): Evidence {
    return { xid, identity: this.#identity, position: { timeline: 1, lsn: this.#readColumn(17) } };
  }

  /** Combines the number in gavel.identity with the server_id, as the coordinator does. */
  get #identity(): Evidence["identity"] {
    const system = BigInt(this.#readColumn(16)) ^ (BigInt(this.id) * 0x9e37_79b9_7f4a_7c15n);
    return { system: String(BigInt.asUintN(64, system)), database: this.database };
  }

  get #isTooOld(): boolean {
    // Servers and proxies may add the prefix for clients that know only MySQL.
    const parts = /^(?:5\.5\.5-)?(\d+)\.(\d+)\.(\d+)/.exec(this.#version)?.slice(1);
    if (!parts) return !this.isMariaDb;
    return parts.reduce((sum, part) => sum * 1000 + Number(part), 0) < (this.isMariaDb ? 10_005_002 : 8_000_030);
  }

  #readColumn(index: number): string {
    return this.#row[index] ?? "";
  }

  /** In MariaDB 12, read_only is a word. */
  #isOn(index: number): boolean {
    return !["0", "OFF"].includes(this.#readColumn(index));
  }
}
