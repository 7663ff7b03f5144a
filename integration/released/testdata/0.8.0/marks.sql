SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE FUNCTION gavel.insert_mark(boolean) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_tidscan TO 'on'
    SET jit TO 'off'
    AS $_$
DECLARE mark tid;
BEGIN
  IF current_setting('transaction_isolation') <> 'serializable' THEN
    RAISE 'the branch must be SERIALIZABLE' USING ERRCODE = 'invalid_transaction_state';
  END IF;
  IF $1 THEN PERFORM pg_advisory_xact_lock_shared(-1835102827, 0); END IF;
  INSERT INTO gavel.watched DEFAULT VALUES RETURNING ctid INTO mark;
  DELETE FROM gavel.watched WHERE ctid = mark;
  RETURN concat((SELECT to_hex(hashtextextended(seed || current_database(),
    (date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint))
    FROM gavel.mark_seed WHERE one), mark);
END $_$;
CREATE FUNCTION gavel.validate_marks(text[]) RETURNS SETOF boolean
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_tidscan TO 'on'
    SET jit TO 'off'
    AS $_$
DECLARE mark text; place tid;
  prefix text := (SELECT to_hex(hashtextextended(seed || current_database(),
    (date_part('epoch', pg_postmaster_start_time()) * 1e6)::bigint))
    FROM gavel.mark_seed WHERE one);
BEGIN
  IF prefix IS NULL AND $1 = '{}' THEN
    INSERT INTO gavel.mark_seed DEFAULT VALUES ON CONFLICT DO NOTHING;
  END IF;
  FOREACH mark IN ARRAY $1 LOOP
    IF starts_with(mark, prefix || '(') IS NOT TRUE THEN RETURN NEXT false; CONTINUE; END IF;
    BEGIN
      place := substr(mark, length(prefix) + 1);
      PERFORM FROM gavel.watched WHERE ctid = place;
      RETURN NEXT true;
    EXCEPTION WHEN serialization_failure THEN RETURN NEXT false;
    END;
  END LOOP;
END $_$;
CREATE UNLOGGED TABLE gavel.mark_seed (
    one boolean DEFAULT true NOT NULL,
    seed uuid DEFAULT gen_random_uuid() NOT NULL
);
CREATE UNLOGGED TABLE gavel.watched (
)
WITH (vacuum_truncate='false');
CREATE TABLE public.sale (
    item text
);
INSERT INTO gavel.mark_seed VALUES (true, '2cee0072-1d43-4cc9-9ea7-4b2fa4a17b39');
ALTER TABLE ONLY gavel.mark_seed
    ADD CONSTRAINT mark_seed_pkey PRIMARY KEY (one);
GRANT USAGE ON SCHEMA gavel TO app;
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT SELECT,INSERT ON TABLE gavel.watched TO app;
GRANT ALL ON TABLE public.sale TO app;
