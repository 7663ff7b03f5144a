package pglog

// formatVersion is the schema version of the tables and functions.
const formatVersion = 1

// schemaSQL creates the missing objects. The advisory lock serializes concurrent runs. It avoids
// to_regclass, which could use a stale cache after waiting for the lock.
const schemaSQL = `DO $setup$ BEGIN
PERFORM pg_advisory_xact_lock(hashtext('gavel.log_format'));
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'gavel') THEN CREATE SCHEMA gavel; END IF;
IF EXISTS (SELECT FROM ` + ownTablesSQL + ` AND c.relname = 'log_format') THEN RETURN; END IF;
` + tablesSQL + txnFunctionSQL + keyTablesSQL + `
END $setup$`

const tablesSQL = `
CREATE TABLE gavel.log_format (version int NOT NULL);
INSERT INTO gavel.log_format VALUES (1);
CREATE TABLE gavel.log_head (
	id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
	name text NOT NULL UNIQUE,
	cluster bigint NOT NULL,
	system bigint NOT NULL,
	database oid NOT NULL,
	relation oid NOT NULL,
	timeline bigint NOT NULL,
	lossless boolean NOT NULL,
	-- The server draws it, because its log may show the parameters of statements.
	secret bytea NOT NULL DEFAULT sha256(uuid_send(gen_random_uuid())
		|| uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())));
-- The last revision that deleted or replaced an entry. An index scan finds the newest row at once,
-- but would pass all old versions of a row that is updated.
CREATE TABLE gavel.log_floor (
	log int NOT NULL,
	revision bigint NOT NULL,
	PRIMARY KEY (log, revision));
CREATE TABLE gavel.log_entry (
	log int NOT NULL,
	revision bigint NOT NULL,
	lease bigint,
	key bytea NOT NULL,
	value bytea NOT NULL,
	PRIMARY KEY (log, key)) WITH (toast_tuple_target = 8160);
ALTER TABLE gavel.log_entry ALTER value SET STORAGE EXTERNAL;
-- The condition keeps the planner from using this index to find a key.
CREATE INDEX log_entry_revision ON gavel.log_entry (log, revision) WHERE revision > 0;
CREATE TABLE gavel.log_lease (
	id bigint PRIMARY KEY,
	ttl interval NOT NULL,
	expires timestamptz NOT NULL) WITH (fillfactor = 10);`

// In these SQL fragments, h is the head row and e is an entry. $1 is the name of the log, and $2 to
// $4 are the system identifier, database and timeline of the server.
const (
	isSameDatabaseSQL = `(h.system, h.database, h.relation) = ($2, $3, h.tableoid)`
	isCurrentSQL      = `(` + isSameDatabaseSQL + `
		AND CASE WHEN $4::bigint = 0 THEN h.lossless ELSE h.timeline = $4 END)`
	floorSQL = `coalesce((SELECT f.revision FROM gavel.log_floor f WHERE f.log = h.id
		ORDER BY f.revision DESC LIMIT 1), 1)`
	newestRevisionSQL = `greatest(` + floorSQL + `, (SELECT e.revision FROM gavel.log_entry e
		WHERE e.log = h.id AND e.revision > 0 ORDER BY e.revision DESC LIMIT 1))`
	// isDurableSQL checks the settings that a reload or an ALTER TABLE can change during a session.
	isDurableSQL = `(current_setting('fsync') = 'on' AND NOT EXISTS (SELECT FROM pg_class
		WHERE oid = 'gavel.log_entry'::regclass AND relpersistence <> 'p'))`
	isLiveSQL = `(e.lease IS NULL OR (SELECT l.expires > clock_timestamp()
		FROM gavel.log_lease l WHERE l.id = e.lease))`
)

// txnFunctionSQL implements etcdlog.KV.Txn. Its row lock is written to the WAL (rule P3 in doc.go).
const txnFunctionSQL = `
CREATE FUNCTION gavel.log_txn(text, bigint, oid, bigint,
	if_keys bytea[], if_values bytea[], if_exists boolean[],
	op_keys bytea[], op_ends bytea[], op_values bytea[], op_leases bigint[], else_keys bytea[],
	OUT outcome text, OUT cluster_id bigint, OUT at_revision bigint, OUT else_values bytea[])
LANGUAGE plpgsql AS $txn$
DECLARE
	h record;
	stored bytea;
	old_floor bigint;
	has_put boolean := false;
	has_removed boolean := false;
BEGIN
	SELECT tableoid, * INTO h FROM gavel.log_head WHERE name = $1 FOR UPDATE;
	IF NOT FOUND OR NOT ` + isCurrentSQL + ` THEN
		outcome := 'mismatch';
		RETURN;
	END IF;
	cluster_id := h.cluster;
	SELECT ` + newestRevisionSQL + ` INTO at_revision WHERE ` + isDurableSQL + `;
	IF NOT FOUND THEN
		outcome := 'not durable';
		RETURN;
	END IF;
	FOR i IN 1 .. cardinality(if_keys) LOOP
		SELECT CASE WHEN if_values[i] IS NULL THEN '' ELSE e.value END INTO stored
		FROM gavel.log_entry e WHERE e.log = h.id AND e.key = if_keys[i] AND ` + isLiveSQL + `;
		IF (CASE WHEN if_values[i] IS NULL THEN FOUND <> if_exists[i]
			ELSE stored IS DISTINCT FROM if_values[i] END) THEN
			outcome := 'else';
			else_values := ARRAY(SELECT (SELECT e.value FROM gavel.log_entry e
					WHERE e.log = h.id AND e.key = k.key AND ` + isLiveSQL + `)
				FROM unnest(else_keys) WITH ORDINALITY AS k (key, n) ORDER BY k.n);
			RETURN;
		END IF;
	END LOOP;
	FOR i IN 1 .. cardinality(op_keys) LOOP
		CONTINUE WHEN op_leases[i] = 0;
		PERFORM FROM gavel.log_lease l WHERE l.id = op_leases[i] AND l.expires > clock_timestamp();
		IF NOT FOUND THEN
			outcome := 'no lease';
			RETURN;
		END IF;
	END LOOP;
	FOR i IN 1 .. cardinality(op_keys) LOOP
		DELETE FROM gavel.log_entry e
		WHERE e.log = h.id AND e.key >= op_keys[i] AND e.key < op_ends[i];
		has_removed := has_removed OR FOUND;
		IF op_values[i] IS NOT NULL THEN
			INSERT INTO gavel.log_entry
			VALUES (h.id, at_revision + 1, nullif(op_leases[i], 0), op_keys[i], op_values[i]);
			has_put := true;
		END IF;
	END LOOP;
	outcome := 'then';
	IF has_put OR has_removed THEN
		at_revision := at_revision + 1;
	END IF;
	IF has_removed THEN
		old_floor := ` + floorSQL + `;
		DELETE FROM gavel.log_floor f WHERE f.log = h.id AND f.revision = old_floor;
		INSERT INTO gavel.log_floor VALUES (h.id, at_revision);
	END IF;
END $txn$;`
