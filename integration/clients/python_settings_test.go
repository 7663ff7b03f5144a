//go:build integration || soak

package clients

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/languages"
)

// TestPythonLocalSettings compares programs under row-level security with and without gavel.
func TestPythonLocalSettings(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	w.createTenantTables(t)
	languages.Output(t, append(w.setUpSessionTests(t, dir, "3"), "--verbose", "local_settings")...)
}

// TestPythonHelpers covers turns, the end of a session's transaction, and each session's events.
func TestPythonHelpers(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), copyClient(t, t.TempDir(), pythonClient)
	w.createTenantTables(t)
	languages.Output(t, append(w.setUpSessionTests(t, dir, "3"), "--verbose", "with_helpers")...)
}

// createTenantTables creates notes that only their tenant and the staff can see. A deferred trigger
// rejects a note that it cannot see.
func (w *world) createTenantTables(t *testing.T) {
	c := w.newTrial(pythonClient.libraries[0], nil, &party{size: 1}, hang)
	c.exec(bankA, `CREATE ROLE note_reader; CREATE ROLE note_admin SUPERUSER;
		GRANT note_reader, note_admin TO app;
		CREATE TABLE note (tenant text, views int DEFAULT 0);
		INSERT INTO note VALUES ('north'), ('south'), ('south'), ('west');
		ALTER TABLE note ENABLE ROW LEVEL SECURITY;
		CREATE POLICY mine ON note USING (tenant = current_setting('app.tenant', true)
			OR current_setting('app.staff', true) = 'on');
		CREATE FUNCTION check_note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			ASSERT EXISTS (SELECT FROM public.note WHERE tenant = NEW.tenant); RETURN NULL; END$$;
		CREATE CONSTRAINT TRIGGER visible AFTER UPDATE ON note INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION check_note();
		GRANT ALL ON note TO app; GRANT SELECT ON note TO note_reader;
		CREATE EXTENSION pg_trgm; CREATE SEQUENCE note_number; GRANT ALL ON note_number TO app;
		CREATE FUNCTION set_tenant(name text) RETURNS text LANGUAGE sql AS
			$$SELECT set_config('app.tenant', name, true)$$;
		CREATE FUNCTION lock_order() RETURNS int LANGUAGE plpgsql AS
			$$BEGIN RETURN (SELECT code FROM session_order WHERE id = 1 FOR UPDATE); END$$;
		CREATE FUNCTION increment_order() RETURNS void LANGUAGE plpgsql AS
			$$BEGIN UPDATE session_order SET code = code + 1; END$$;
		CREATE SCHEMA tenant AUTHORIZATION app;
		CREATE TABLE tenant.session_order (id int, code int);
		GRANT ALL ON tenant.session_order TO app`)
	if err := c.failure(); err != nil {
		t.Fatal(err)
	}
}
