SET check_function_bodies = false;
CREATE SCHEMA gavel;
CREATE UNLOGGED TABLE gavel.watched (
)
WITH (vacuum_truncate='false');
CREATE TABLE public.sale (
    item text
);
GRANT USAGE ON SCHEMA gavel TO app;
GRANT SELECT,INSERT ON TABLE gavel.watched TO app;
GRANT ALL ON TABLE public.sale TO app;
