-- The tables that the guides assume, in addition to acct.
CREATE TABLE orders (id serial PRIMARY KEY, item text NOT NULL);
CREATE TABLE ledger ();
CREATE TABLE customer AS SELECT 'bob' AS id;
CREATE VIEW credit AS SELECT id, bal AS used FROM acct;

-- While this table has a row, the database rejects changes at PREPARE or COMMIT.
CREATE TABLE veto ();
CREATE FUNCTION check_veto() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (TABLE veto) THEN RAISE 'vetoed by the test'; END IF;
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER veto AFTER UPDATE ON acct INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION check_veto();
CREATE CONSTRAINT TRIGGER veto AFTER INSERT ON orders INITIALLY DEFERRED
  FOR EACH ROW EXECUTE FUNCTION check_veto();

GRANT ALL ON acct, orders, orders_id_seq, ledger, customer, credit, veto TO app;

CREATE TABLE opening AS TABLE acct;
CREATE VIEW changes (change) AS
  SELECT id || to_char(acct.bal - opening.bal, ' FMS9999') FROM acct JOIN opening USING (id)
    WHERE acct.bal <> opening.bal
  UNION ALL SELECT 'order ' || item FROM orders
  UNION ALL SELECT concat_ws(' ', 'message', topic, key, convert_from(payload, 'UTF8'))
    FROM gavel.message;

CREATE PROCEDURE undo_changes() LANGUAGE sql AS $$
  DELETE FROM veto;
  DELETE FROM orders;
  DELETE FROM gavel.message;
  DELETE FROM acct;
  INSERT INTO acct TABLE opening;
$$;
