// SKIP LOCKED, NOWAIT and try-locks show whether another session has a lock. In a shared session they would always get the lock.
import type { ScannedText } from "./effects.js";

const tableName = /\b(?:FROM|JOIN|TABLE)\s+(?:ONLY\s+)?(?:[\w"`]+\.)?["`]?(\w+)/gi;
const constant = /'([^']*)'|(?<![\w$])\d+/g;
const tryLock = /^(?:pg_try_advisory|get_lock)/;

/** The locks that one turn stands for. */
export class HeldLocks {
  // An empty name stands for the tables of a function.
  readonly #tables = new Set<string>();
  readonly #keys: Set<string>[] = [];

  addTable(name: string): void {
    this.#tables.add(name);
  }

  addLockingRead({ text, hidesTables }: ScannedText): void {
    if (hidesTables) this.addTable("");
    for (const [, table = ""] of text.matchAll(tableName)) this.addTable(table.toLowerCase());
  }

  addAdvisoryLock(text: ScannedText, parameters: unknown): void {
    this.#keys.push(listKeyParts(text, parameters));
  }

  /** Reports whether a statement asks for one of the locks without waiting. */
  isTriedBy(text: ScannedText, parameters: unknown): boolean {
    if (skipsLockedRows(text) && [...this.#tables].some((table) => table === "" || text.hasWord(table))) return true;
    if (this.#keys.length === 0 || !text.has("advises") || !text.listCalls().some((name) => tryLock.test(name))) return false;
    const key = listKeyParts(text, parameters);
    return this.#keys.some((held) => isSubset(key, held) || isSubset(held, key));
  }
}

export function skipsLockedRows(text: ScannedText): boolean {
  return text.has("locks") && (text.hasWord("nowait") || (text.hasWord("skip") && text.hasWord("locked")));
}

/** Returns the values from which a statement may build the key of an advisory lock. A number in GET_LOCK is its timeout. */
function listKeyParts(text: ScannedText, parameters: unknown): Set<string> {
  const constants = [...text.text.matchAll(constant)].map(([number, string]) => string ?? number);
  const parts = [...constants, ...[parameters ?? []].flat(2).map(String)];
  return new Set(text.hasWord("get_lock") ? parts.filter((part) => !/^\d+$/.test(part)) : parts);
}

function isSubset(parts: Set<string>, whole: Set<string>): boolean {
  return parts.size <= whole.size && [...parts].every((part) => whole.has(part));
}
