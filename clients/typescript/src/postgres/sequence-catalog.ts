// Asks the server which sequences a statement can have used, and which sequence has produced lastval().
import { sqlstate } from "../base/errors.js";
import type { Report } from "./session.js";
import { fillText } from "./statements.js";

/** A table, view, sequence or function, as a statement has named it. */
export interface Relation {
  /** It is "" if the statement relies on the search path. */
  readonly schema: string;
  readonly name: string;
  /** The statement's search path, if inner transactions have changed that setting. */
  readonly path: string | undefined;
}

/** A sequence that an INSERT can use. */
export interface Source {
  readonly oid: string;
  /** The column whose default uses the sequence. It is null if the INSERT's columns do not matter. */
  readonly column: string | null;
  readonly isFirstColumn: boolean;
}

/** Stands for the sequences of code that writes, or that runs further code. */
export const anySequence = "0";

const catalog = (name: string) => `'pg_catalog.${name}'::pg_catalog.regclass`;
const joinDependencies = (kind: string, oid: string, referenced = "pg_class") =>
  `JOIN pg_catalog.pg_depend d ON d.classid = ${catalog(kind)} AND d.objid = ${oid} AND d.refclassid = ${catalog(referenced)}`;
const usedInBody = `(?:(?:INSERT|MERGE)[[:space:]]+INTO[[:space:]]+|nextval[[:space:](]+'')(?:[[:alnum:]_"]+[.])?"?([[:alnum:]_]+)`;
// Takes a schema and a name. The targets are that relation, the relations that a function of that name uses, and the relations of
// their views or rules. The sources are a target itself, and the sequences that its columns own or use. A function's body has no
// dependencies, so its text is searched. The source `anySequence` is added if a function or trigger may do more than that shows.
const listSources = `
  WITH RECURSIVE target (oid, is_named) AS (
    SELECT c.oid, true FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relname = $2::pg_catalog.name AND CASE $1::text WHEN '' THEN pg_catalog.pg_table_is_visible(c.oid)
      WHEN 'pg_temp' THEN n.oid = pg_catalog.pg_my_temp_schema() ELSE n.nspname = $1::pg_catalog.name END
    UNION SELECT c.oid, false FROM pg_catalog.pg_proc p, pg_catalog.regexp_matches(p.prosrc, '${usedInBody}', 'gi') AS m, pg_catalog.pg_class c
    WHERE p.proname = $2::pg_catalog.name AND c.relname IN (m[1]::pg_catalog.name, pg_catalog.lower(m[1])::pg_catalog.name)
    UNION SELECT d.refobjid, false FROM target t JOIN pg_catalog.pg_rewrite r ON r.ev_class = t.oid
      ${joinDependencies("pg_rewrite", "r.oid")} AND d.refobjid <> t.oid
  ), routine (oid) AS (
    SELECT g.tgfoid FROM target t JOIN pg_catalog.pg_trigger g ON g.tgrelid = t.oid AND g.tgtype & 4 <> 0
    UNION SELECT d.refobjid FROM target t JOIN pg_catalog.pg_attrdef a ON a.adrelid = t.oid ${joinDependencies("pg_attrdef", "a.oid", "pg_proc")}
  ), source (oid, owner, attnum) AS (
    SELECT t.oid, t.oid, 0 FROM target t
    UNION SELECT d.objid, t.oid, d.refobjsubid FROM target t JOIN pg_catalog.pg_depend d
      ON d.refclassid = ${catalog("pg_class")} AND d.refobjid = t.oid AND d.classid = d.refclassid
    UNION SELECT d.refobjid, t.oid, a.adnum FROM target t JOIN pg_catalog.pg_attrdef a ON a.adrelid = t.oid ${joinDependencies("pg_attrdef", "a.oid")}
    UNION SELECT d.refobjid, t.oid, a.attnum FROM target t JOIN pg_catalog.pg_attribute a ON a.attrelid = t.oid ${joinDependencies("pg_type", "a.atttypid")}
    UNION SELECT c.oid, c.oid, 0 FROM routine JOIN pg_catalog.pg_proc p USING (oid)
      JOIN pg_catalog.pg_class c ON c.relkind = 'S' AND pg_catalog.strpos(p.prosrc, c.relname::text) > 0
  )
  SELECT s.oid, a.attname, a.attnum = 1 FROM source s JOIN pg_catalog.pg_sequence ON seqrelid = s.oid
  LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = s.owner AND a.attnum = s.attnum AND s.owner IN (SELECT oid FROM target WHERE is_named)
  UNION ALL SELECT ${anySequence}, NULL, false FROM pg_catalog.pg_proc p
  WHERE p.oid >= 16384 AND p.oid IN (
    SELECT oid FROM routine UNION SELECT oid FROM pg_catalog.pg_proc WHERE proname = $2::pg_catalog.name
    UNION SELECT g.tgfoid FROM target t JOIN pg_catalog.pg_trigger g ON g.tgrelid = t.oid
  ) AND ((p.prosqlbody IS NOT NULL AND p.provolatile = 'v') OR p.prosrc ~* '[[:<:]](INSERT|UPDATE|DELETE|MERGE|EXECUTE|nextval)[[:>:]]' OR EXISTS (
    SELECT FROM pg_catalog.regexp_matches(p.prosrc, '([[:alnum:]_]+)"?[[:space:]]*[(]', 'g') AS m, pg_catalog.pg_proc called
    WHERE called.oid >= 16384 AND called.provolatile = 'v' AND called.proname IN (m[1]::pg_catalog.name, pg_catalog.lower(m[1])::pg_catalog.name)
  ))`;
const setPath = "SELECT WHERE pg_catalog.set_config('search_path', $1, true) IS NULL";
const compareLast = "SELECT pg_catalog.lastval() = pg_catalog.currval($1::pg_catalog.oid)";
const savepoint = "SAVEPOINT gavel_sequence";
const undo = [`ROLLBACK TO ${savepoint}`, `RELEASE ${savepoint}`];
// The session has not used the sequence, the role may not read it, or it was dropped. lastval() cannot return its value then.
const unusedStates = ["55000", "42501", "42P01"];

/** Runs statements of this package. The server's error is in the report. */
export type TryStatements = (...statements: string[]) => Promise<Report>;

export async function findSources(run: TryStatements, { schema, name, path }: Relation): Promise<Source[]> {
  const query = fillText(listSources, schema, name);
  const { rows, error } = await (path === undefined ? run(query) : run(savepoint, fillText(setPath, path), query, ...undo));
  if (error) throw error;
  return rows.map(([oid, column = null, isFirst]) => ({ oid: oid ?? "", column, isFirstColumn: isFirst === "t" }));
}

/** Reports whether lastval() equals the session's value of a sequence. */
export async function hasLastValue(run: TryStatements, oid: string): Promise<boolean> {
  const { rows, error } = await run(savepoint, fillText(compareLast, oid), ...undo);
  if (!error) return rows[0]?.[0] === "t";
  const failure = unusedStates.includes(sqlstate(error)) ? (await run(...undo)).error : error;
  if (failure) throw failure;
  return false;
}
