-- a --
SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE FUNCTION gavel.pg_notify(channel text, payload text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog'
    AS $$
  INSERT INTO gavel.outbox (topic, payload) VALUES
    (channel, convert_to(coalesce(payload, ''), getdatabaseencoding())) $$;
CREATE FUNCTION gavel.place_message() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  NEW.lane := pg_catalog.hashtextextended(NEW.key,
    pg_catalog.hashtextextended(NEW.topic, 0));
  IF NEW.lane IS NOT NULL THEN
    PERFORM pg_catalog.pg_advisory_xact_lock(-1836279667, (NEW.lane >> 32)::int);
  END IF;
  NEW.id := pg_catalog.nextval('gavel.message_id');
  NEW.lane := coalesce(NEW.lane, NEW.id);
  RETURN NEW;
END $$;
CREATE TABLE gavel.message (
    id bigint NOT NULL,
    lane bigint NOT NULL,
    message uuid DEFAULT gen_random_uuid() NOT NULL,
    written timestamp with time zone DEFAULT now() NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    key text COLLATE pg_catalog."C",
    payload bytea DEFAULT '\x'::bytea NOT NULL,
    headers jsonb DEFAULT '{}'::jsonb NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    refusals integer DEFAULT 0 NOT NULL,
    error text,
    next timestamp with time zone,
    dead timestamp with time zone,
    CONSTRAINT message_headers_check CHECK (((jsonb_typeof(headers) = 'object'::text) AND (NOT jsonb_path_exists(headers, '$.*?(@.type() != "string")'::jsonpath)) AND (octet_length((headers)::text) <= 32768))),
    CONSTRAINT message_key_check CHECK (((octet_length(key) >= 1) AND (octet_length(key) <= 1024))),
    CONSTRAINT message_payload_check CHECK ((octet_length(payload) <= 1000000)),
    CONSTRAINT message_topic_check CHECK ((topic ~ '^[A-Za-z0-9._-]{1,249}$'::text))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0');
COMMENT ON TABLE gavel.message IS 'Messages of committed transactions that are yet to be sent to brokers.';
CREATE SEQUENCE gavel.message_id
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE gavel.message_id OWNED BY gavel.message.id;
CREATE TABLE gavel.outbox (
    id bigint NOT NULL,
    written timestamp with time zone DEFAULT now() NOT NULL,
    topic text NOT NULL,
    payload bytea DEFAULT '\x'::bytea NOT NULL,
    CONSTRAINT outbox_payload_check CHECK ((octet_length(convert_from(payload, getdatabaseencoding())) < 8000)),
    CONSTRAINT outbox_topic_check CHECK (((octet_length(topic) >= 1) AND (octet_length(topic) <= 63)))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0');
COMMENT ON TABLE gavel.outbox IS 'Notifications of committed transactions that are yet to be sent.';
ALTER TABLE gavel.outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME gavel.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE gavel.received (
    consumer text NOT NULL COLLATE pg_catalog."C",
    message text NOT NULL COLLATE pg_catalog."C",
    at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT received_consumer_check CHECK (((octet_length(consumer) >= 1) AND (octet_length(consumer) <= 200))),
    CONSTRAINT received_message_check CHECK (((octet_length(message) >= 1) AND (octet_length(message) <= 200)))
);
COMMENT ON TABLE gavel.received IS 'Messages that consumers have processed in the last days.';
CREATE TABLE public.sale (
    item text
);
INSERT INTO gavel.received VALUES ('gavel execute', '804e517806d08f171e2a8db024dde2b82235af15efdaafe6485b1f7c031851db', '2027-01-09 18:23:20.260513+00');
INSERT INTO gavel.received VALUES ('gavel execute', '5d777d98ad4844e88660afbd9bf9cd7a00d8bb8f787dc00589c943c4a82adc3f', '2027-01-09 18:23:20.260513+00');
INSERT INTO public.sale VALUES ('apples');
SELECT pg_catalog.setval('gavel.message_id', 1, false);
SELECT pg_catalog.setval('gavel.outbox_id_seq', 1, false);
ALTER TABLE ONLY gavel.message
    ADD CONSTRAINT message_pkey PRIMARY KEY (id);
ALTER TABLE ONLY gavel.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);
ALTER TABLE ONLY gavel.received
    ADD CONSTRAINT received_pkey PRIMARY KEY (consumer, message);
CREATE INDEX message_failed ON gavel.message USING btree (id) WHERE (attempts > 0);
CREATE INDEX message_waiting ON gavel.message USING btree (topic, id) WHERE (dead IS NULL);
CREATE INDEX received_at ON gavel.received USING btree (at);
CREATE TRIGGER place BEFORE INSERT ON gavel.message FOR EACH ROW EXECUTE FUNCTION gavel.place_message();
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT USAGE ON SCHEMA gavel TO app;
GRANT SELECT,DELETE,UPDATE ON TABLE gavel.message TO gavel;
GRANT INSERT(topic) ON TABLE gavel.message TO app;
GRANT INSERT(key) ON TABLE gavel.message TO app;
GRANT INSERT(payload) ON TABLE gavel.message TO app;
GRANT INSERT(headers) ON TABLE gavel.message TO app;
GRANT USAGE ON SEQUENCE gavel.message_id TO app;
GRANT SELECT,DELETE,UPDATE ON TABLE gavel.outbox TO gavel;
GRANT INSERT ON TABLE gavel.outbox TO app;
GRANT SELECT,DELETE ON TABLE gavel.received TO gavel;
GRANT INSERT ON TABLE gavel.received TO app;
GRANT ALL ON TABLE public.sale TO app;
-- b --
SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE FUNCTION gavel.pg_notify(channel text, payload text) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog'
    AS $$
  INSERT INTO gavel.outbox (topic, payload) VALUES
    (channel, convert_to(coalesce(payload, ''), getdatabaseencoding())) $$;
CREATE FUNCTION gavel.place_message() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  NEW.lane := pg_catalog.hashtextextended(NEW.key,
    pg_catalog.hashtextextended(NEW.topic, 0));
  IF NEW.lane IS NOT NULL THEN
    PERFORM pg_catalog.pg_advisory_xact_lock(-1836279667, (NEW.lane >> 32)::int);
  END IF;
  NEW.id := pg_catalog.nextval('gavel.message_id');
  NEW.lane := coalesce(NEW.lane, NEW.id);
  RETURN NEW;
END $$;
CREATE TABLE gavel.message (
    id bigint NOT NULL,
    lane bigint NOT NULL,
    message uuid DEFAULT gen_random_uuid() NOT NULL,
    written timestamp with time zone DEFAULT now() NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    key text COLLATE pg_catalog."C",
    payload bytea DEFAULT '\x'::bytea NOT NULL,
    headers jsonb DEFAULT '{}'::jsonb NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    refusals integer DEFAULT 0 NOT NULL,
    error text,
    next timestamp with time zone,
    dead timestamp with time zone,
    CONSTRAINT message_headers_check CHECK (((jsonb_typeof(headers) = 'object'::text) AND (NOT jsonb_path_exists(headers, '$.*?(@.type() != "string")'::jsonpath)) AND (octet_length((headers)::text) <= 32768))),
    CONSTRAINT message_key_check CHECK (((octet_length(key) >= 1) AND (octet_length(key) <= 1024))),
    CONSTRAINT message_payload_check CHECK ((octet_length(payload) <= 1000000)),
    CONSTRAINT message_topic_check CHECK ((topic ~ '^[A-Za-z0-9._-]{1,249}$'::text))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0');
COMMENT ON TABLE gavel.message IS 'Messages of committed transactions that are yet to be sent to brokers.';
CREATE SEQUENCE gavel.message_id
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE gavel.message_id OWNED BY gavel.message.id;
CREATE TABLE gavel.outbox (
    id bigint NOT NULL,
    written timestamp with time zone DEFAULT now() NOT NULL,
    topic text NOT NULL,
    payload bytea DEFAULT '\x'::bytea NOT NULL,
    CONSTRAINT outbox_payload_check CHECK ((octet_length(convert_from(payload, getdatabaseencoding())) < 8000)),
    CONSTRAINT outbox_topic_check CHECK (((octet_length(topic) >= 1) AND (octet_length(topic) <= 63)))
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000', autovacuum_vacuum_cost_delay='0');
COMMENT ON TABLE gavel.outbox IS 'Notifications of committed transactions that are yet to be sent.';
ALTER TABLE gavel.outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME gavel.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE gavel.received (
    consumer text NOT NULL COLLATE pg_catalog."C",
    message text NOT NULL COLLATE pg_catalog."C",
    at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT received_consumer_check CHECK (((octet_length(consumer) >= 1) AND (octet_length(consumer) <= 200))),
    CONSTRAINT received_message_check CHECK (((octet_length(message) >= 1) AND (octet_length(message) <= 200)))
);
COMMENT ON TABLE gavel.received IS 'Messages that consumers have processed in the last days.';
CREATE TABLE public.sale (
    item text
);
INSERT INTO gavel.received VALUES ('gavel execute', '804e517806d08f171e2a8db024dde2b82235af15efdaafe6485b1f7c031851db', '2027-01-09 18:23:20.261194+00');
INSERT INTO public.sale VALUES ('');
SELECT pg_catalog.setval('gavel.message_id', 1, false);
SELECT pg_catalog.setval('gavel.outbox_id_seq', 1, false);
ALTER TABLE ONLY gavel.message
    ADD CONSTRAINT message_pkey PRIMARY KEY (id);
ALTER TABLE ONLY gavel.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);
ALTER TABLE ONLY gavel.received
    ADD CONSTRAINT received_pkey PRIMARY KEY (consumer, message);
CREATE INDEX message_failed ON gavel.message USING btree (id) WHERE (attempts > 0);
CREATE INDEX message_waiting ON gavel.message USING btree (topic, id) WHERE (dead IS NULL);
CREATE INDEX received_at ON gavel.received USING btree (at);
CREATE TRIGGER place BEFORE INSERT ON gavel.message FOR EACH ROW EXECUTE FUNCTION gavel.place_message();
GRANT USAGE ON SCHEMA gavel TO gavel;
GRANT USAGE ON SCHEMA gavel TO app;
GRANT SELECT,DELETE,UPDATE ON TABLE gavel.message TO gavel;
GRANT INSERT(topic) ON TABLE gavel.message TO app;
GRANT INSERT(key) ON TABLE gavel.message TO app;
GRANT INSERT(payload) ON TABLE gavel.message TO app;
GRANT INSERT(headers) ON TABLE gavel.message TO app;
GRANT USAGE ON SEQUENCE gavel.message_id TO app;
GRANT SELECT,DELETE,UPDATE ON TABLE gavel.outbox TO gavel;
GRANT INSERT ON TABLE gavel.outbox TO app;
GRANT SELECT,DELETE ON TABLE gavel.received TO gavel;
GRANT INSERT ON TABLE gavel.received TO app;
GRANT ALL ON TABLE public.sale TO app;
