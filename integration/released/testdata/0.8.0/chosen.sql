SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE VIEW gavel.chosen_delegate AS
 SELECT true AS is_chosen;
CREATE TABLE gavel.marker (
    txid uuid NOT NULL,
    decision bytea
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0');
COMMENT ON TABLE gavel.marker IS 'Decisions of global transactions; a row without one says never. Not to be edited.';
ALTER TABLE ONLY gavel.marker
    ADD CONSTRAINT marker_pkey PRIMARY KEY (txid);
CREATE INDEX marker_of_commit ON gavel.marker USING btree (txid) WHERE (decision IS NOT NULL);
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT USAGE ON SCHEMA gavel TO app;
GRANT SELECT,INSERT,DELETE ON TABLE gavel.marker TO gavel;
GRANT INSERT ON TABLE gavel.marker TO app;
