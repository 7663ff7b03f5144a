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
CREATE FUNCTION gavel.raise_fence(text, bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE found bigint;
BEGIN
  SELECT token INTO found FROM gavel.fence WHERE name = $1;
  IF found = $2 THEN RETURN; END IF; -- another process has raised it
  INSERT INTO gavel.fence AS f VALUES ($1, $2) ON CONFLICT (name)
    DO UPDATE SET token = excluded.token WHERE f.token < excluded.token;
  SELECT token INTO found FROM gavel.fence WHERE name = $1;
  IF found > $2 THEN
    RAISE EXCEPTION 'lock % is lost: its token % is older than %, that of a newer holder',
      $1, $2, found USING ERRCODE = 'LOCKL';
  END IF;
END $_$;
CREATE TABLE gavel.fence (
    name text NOT NULL,
    token bigint NOT NULL
);
COMMENT ON TABLE gavel.fence IS 'The newest token of each lock that was used here. Not to be edited.';
INSERT INTO gavel.fence VALUES ('leader', 7);
ALTER TABLE ONLY gavel.fence
    ADD CONSTRAINT fence_pkey PRIMARY KEY (name);
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT USAGE ON SCHEMA gavel TO app;
REVOKE ALL ON FUNCTION gavel.check_fence(text, bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION gavel.check_fence(text, bigint) TO gavel;
GRANT ALL ON FUNCTION gavel.check_fence(text, bigint) TO app;
REVOKE ALL ON FUNCTION gavel.raise_fence(text, bigint) FROM PUBLIC;
GRANT ALL ON FUNCTION gavel.raise_fence(text, bigint) TO gavel;
GRANT ALL ON FUNCTION gavel.raise_fence(text, bigint) TO app;
