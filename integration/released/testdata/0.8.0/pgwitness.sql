SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE TABLE gavel.witness (
    log text NOT NULL,
    epoch bigint NOT NULL,
    lsn bigint NOT NULL
);
COMMENT ON TABLE gavel.witness IS 'How far each log of a coordinator has come. Not to be edited.';
INSERT INTO gavel.witness VALUES ('0000000vsjde', 3, 1000);
ALTER TABLE ONLY gavel.witness
    ADD CONSTRAINT witness_pkey PRIMARY KEY (log);
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT SELECT,INSERT,UPDATE ON TABLE gavel.witness TO gavel;
