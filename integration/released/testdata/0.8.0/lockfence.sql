SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE FUNCTION gavel.check_fence(text, bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE found bigint;
BEGIN
  IF current_setting('transaction_read_only')::bool THEN
    SELECT token INTO found FROM gavel.fence WHERE name = $1;
  ELSE
    SELECT token INTO found FROM gavel.fence WHERE name = $1 FOR SHARE;
  END IF;
  IF found > $2 THEN
    RAISE EXCEPTION 'lock % is lost: its token % is older than %, that of a newer holder',
      $1, $2, found USING ERRCODE = 'LOCKL';
  ELSIF found IS DISTINCT FROM $2 AND NOT pg_is_in_recovery() THEN
    RAISE EXCEPTION 'token % of lock % is not in gavel.fence; try again', $2, $1
      USING ERRCODE = 'serialization_failure';
  END IF;
END $_$;
CREATE FUNCTION gavel.prune_fence(interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE deleted bigint; highest bigint;
BEGIN
  WITH old AS (DELETE FROM gavel.fence WHERE name IN (SELECT name FROM gavel.fence
    WHERE token < extract(epoch FROM now() - $1) * 1000000 FOR UPDATE SKIP LOCKED) RETURNING token)
  SELECT count(*), max(token) INTO deleted, highest FROM old;
  INSERT INTO gavel.fence_floor AS f (token) SELECT highest WHERE deleted > 0
    ON CONFLICT (one) DO UPDATE SET token = greatest(f.token, excluded.token);
  RETURN deleted;
END $_$;
CREATE FUNCTION gavel.raise_fence(text, bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE found bigint;
BEGIN
  PERFORM gavel.refuse_other_log($1);
  SELECT token INTO found FROM gavel.fence WHERE name = $1;
  IF found = $2 THEN RETURN; END IF; -- another process has raised it
  INSERT INTO gavel.fence AS f (name, token) VALUES ($1, $2) ON CONFLICT (name)
    DO UPDATE SET token = greatest(f.token, excluded.token) RETURNING token INTO found;
  PERFORM gavel.refuse_other_log($1);
  UPDATE gavel.fence SET log = current_setting('gavel.log', true)
    WHERE name = $1 AND current_setting('gavel.log', true) <> '';
  found := greatest(found, (SELECT token FROM gavel.fence_floor WHERE $1 <> ''));
  IF found > $2 THEN
    RAISE EXCEPTION 'lock % is lost: its token % is older than %, that of a newer holder',
      $1, $2, found USING ERRCODE = 'LOCKL';
  END IF;
END $_$;
CREATE FUNCTION gavel.refuse_other_log(text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE other text := (SELECT log FROM gavel.fence
  WHERE name = $1 AND log <> nullif(current_setting('gavel.log', true), ''));
BEGIN
  IF other IS NULL THEN RETURN; END IF;
  IF EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database()
      AND starts_with(application_name, 'gavel/' || other || '/'))
    OR EXISTS (SELECT FROM pg_prepared_xacts WHERE database = current_database()
      AND starts_with(gid, 'gavel1.' || other || '.')) THEN
    RAISE EXCEPTION 'log % uses lock % at this database, and log % has granted it too: %',
      other, $1, current_setting('gavel.log'),
      'let all its holders use one coordinator, or give the locks different names'
      USING ERRCODE = 'LOCKO';
  END IF;
END $_$;
CREATE TABLE gavel.fence (
    name text NOT NULL,
    token bigint NOT NULL,
    log text
);
COMMENT ON TABLE gavel.fence IS 'The newest token of each lock that was used here. Not to be edited.';
CREATE TABLE gavel.fence_floor (
    one boolean DEFAULT true NOT NULL,
    token bigint NOT NULL,
    CONSTRAINT fence_floor_one_check CHECK (one)
);
INSERT INTO gavel.fence VALUES ('leader', 7, '0000000vsjde');
INSERT INTO gavel.fence_floor VALUES (true, 5);
ALTER TABLE ONLY gavel.fence_floor
    ADD CONSTRAINT fence_floor_pkey PRIMARY KEY (one);
ALTER TABLE ONLY gavel.fence
    ADD CONSTRAINT fence_pkey PRIMARY KEY (name);
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT USAGE ON SCHEMA gavel TO app;
REVOKE ALL ON FUNCTION gavel.check_fence(text, bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION gavel.check_fence(text, bigint) TO gavel;
GRANT ALL ON FUNCTION gavel.check_fence(text, bigint) TO app;
REVOKE ALL ON FUNCTION gavel.prune_fence(interval) FROM PUBLIC;
REVOKE ALL ON FUNCTION gavel.raise_fence(text, bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION gavel.raise_fence(text, bigint) TO gavel;
GRANT ALL ON FUNCTION gavel.raise_fence(text, bigint) TO app;
REVOKE ALL ON FUNCTION gavel.refuse_other_log(text) FROM PUBLIC;
