package pglog

// partSize is the number of data bytes in a row of a key table. One row fills a page: 8160 bytes,
// less 40 for the row's header and other columns.
const (
	partSize    = 8120
	partSizeSQL = "8120"
)

// keyTablesSQL creates the list of slots, and the template for their relations. A slot without an
// id is free, and a slot without a size is being written.
//
// PLAIN storage leaves a slot without a TOAST relation. Autovacuum has nothing to remove there, and
// its lock would delay a TRUNCATE.
const keyTablesSQL = `
CREATE SEQUENCE gavel.log_keys_id;
CREATE TABLE gavel.log_keys (
	slot int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
	id bigint UNIQUE,
	name text,
	log bigint,
	number bigint,
	size bigint);
CREATE TABLE gavel.log_keys_model (
	id bigint NOT NULL,
	part int NOT NULL,
	data bytea NOT NULL,
	PRIMARY KEY (id, part));
ALTER TABLE gavel.log_keys_model ALTER data SET STORAGE PLAIN;
` + keyFenceFunctionSQL + keyWriteFunctionsSQL + keyReadFunctionSQL + keyRemoveFunctionSQL

// SQLSTATEs of gavel.log_keys_fence.
const (
	codeOtherServer = "GVKP7"
	codeOtherOwner  = "GVKOW"
)

// keyFenceFunctionSQL aborts the transaction if the server or the owner has changed (rules P7 in
// doc.go and K1 in keys.go).
const keyFenceFunctionSQL = `
CREATE FUNCTION gavel.log_keys_fence(text, bigint, oid, bigint, fence_key bytea, fence_value bytea)
RETURNS void LANGUAGE plpgsql AS $fence$
DECLARE
	h record;
BEGIN
	SELECT tableoid, * INTO h FROM gavel.log_head WHERE name = $1;
	IF NOT FOUND OR NOT ` + isCurrentSQL + ` THEN
		RAISE 'log % was last known on another server', $1
			USING ERRCODE = '` + codeOtherServer + `';
	END IF;
	PERFORM FROM gavel.log_entry e
	WHERE e.log = h.id AND e.key = fence_key AND e.value = fence_value;
	IF NOT FOUND THEN
		RAISE 'log % has another owner', $1 USING ERRCODE = '` + codeOtherOwner + `';
	END IF;
END $fence$;`

const keyWriteFunctionsSQL = `
CREATE FUNCTION gavel.log_keys_begin(text, bigint, bigint, OUT new_slot int, OUT new_id bigint)
LANGUAGE plpgsql AS $begin$
BEGIN
	SELECT slot INTO new_slot FROM gavel.log_keys WHERE id IS NULL
	ORDER BY slot LIMIT 1 FOR UPDATE SKIP LOCKED;
	IF NOT FOUND THEN
		INSERT INTO gavel.log_keys DEFAULT VALUES RETURNING slot INTO new_slot;
	END IF;
	IF to_regclass('gavel.log_keys_' || new_slot) IS NULL THEN
		EXECUTE format('CREATE TABLE gavel.log_keys_%s (LIKE gavel.log_keys_model INCLUDING ALL)
			WITH (autovacuum_enabled = off)', new_slot);
	END IF;
	UPDATE gavel.log_keys SET id = nextval('gavel.log_keys_id'), name = $1, log = $2, number = $3
	WHERE slot = new_slot RETURNING id INTO new_id;
END $begin$;
CREATE FUNCTION gavel.log_keys_write(slot int, id bigint, first_part int, data bytea)
RETURNS void LANGUAGE plpgsql AS $write$
BEGIN
	EXECUTE format('INSERT INTO gavel.log_keys_%s
		SELECT $1, $2 + n, substr($3, n * $4 + 1, $4)
		FROM generate_series(0, (length($3) - 1) / $4) n
		WHERE EXISTS (SELECT FROM gavel.log_keys WHERE id = $1) ON CONFLICT DO NOTHING', slot)
	USING id, first_part, data, ` + partSizeSQL + `;
END $write$;`

// keyReadFunctionSQL returns fewer bytes, or NULL, if a row or the relation is missing.
const keyReadFunctionSQL = `
CREATE FUNCTION gavel.log_keys_read(slot int, id bigint, start bigint, count int, OUT data bytea)
LANGUAGE plpgsql AS $read$
DECLARE
	part_size constant int := ` + partSizeSQL + `;
BEGIN
	IF to_regclass('gavel.log_keys_' || slot) IS NOT NULL THEN
		EXECUTE format('SELECT substr(string_agg(data, NULL ORDER BY part), $4 + 1, $5)
			FROM gavel.log_keys_%s WHERE id = $1 AND part BETWEEN $2 AND $3', slot)
		INTO data USING id, (start / part_size)::int, ((start + count - 1) / part_size)::int,
			(start % part_size)::int, count;
	END IF;
END $read$;`

// keyRemoveFunctionSQL waits for no lock: pg_dump holds one on each relation while it runs.
const keyRemoveFunctionSQL = `
CREATE FUNCTION gavel.log_keys_remove(bigint) RETURNS void LANGUAGE plpgsql AS $remove$
DECLARE
	old_slot int;
BEGIN
	SELECT slot INTO old_slot FROM gavel.log_keys WHERE id = $1 FOR UPDATE NOWAIT;
	IF to_regclass('gavel.log_keys_' || old_slot) IS NOT NULL THEN
		EXECUTE format('LOCK TABLE gavel.log_keys_%s NOWAIT', old_slot);
		EXECUTE format('TRUNCATE gavel.log_keys_%s', old_slot);
	END IF;
	UPDATE gavel.log_keys SET id = NULL, name = NULL, log = NULL, number = NULL, size = NULL
	WHERE slot = old_slot;
END $remove$;`
