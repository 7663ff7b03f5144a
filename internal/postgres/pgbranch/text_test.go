package pgbranch

import "testing"

func TestTextOfSeveralStatements(t *testing.T) {
	for sql, want := range map[string]bool{
		"SELECT 1": false, "SELECT 1;": false, "SELECT 1; \n": false,
		"UPDATE a SET b = 1; SELECT 1": true, "SELECT ';'": true,
	} {
		if got := Several(sql); got != want {
			t.Errorf("Several(%q) = %v", sql, got)
		}
	}
}

func TestControlsBehindComments(t *testing.T) {
	for sql, want := range map[string]string{
		"--\rCOMMIT AND CHAIN": "COMMIT", "-- a\r\n--b\n \rend": "END",
		"--\r/* /* */ */;PREPARE--\rTRANSACTION 'x'": "PREPARE",
		"-- COMMIT": "", "--\rROLLBACK--\rTO a": "", "--\rSELECT 1 --\nCOMMIT": "",
	} {
		if got := Controls(sql); got != want {
			t.Errorf("Controls(%q) = %q, want %q", sql, got, want)
		}
	}
}

func TestTextThatEndsATransactionIsRefused(t *testing.T) {
	for _, sql := range []string{
		"COMMIT", "commit;", " \n\tCommit work", "END", "BEGIN", "START TRANSACTION", "ABORT",
		"ROLLBACK", "rollback work", "ROLLBACK TRANSACTION;", "PREPARE TRANSACTION 'x'",
		"-- the end\nCOMMIT", "/* a /* nested */ comment */ COMMIT", "; ;COMMIT",
		"COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "ROLLBACK PREPARED 'x'", "COMMIT PREPARED 'x'",
	} {
		if Controls(sql) == "" {
			t.Errorf("%q is not refused", sql)
		}
	}
}

func TestTextThatEndsNothingIsWelcome(t *testing.T) {
	for _, sql := range []string{
		"", ";", "SELECT 1", "UPDATE acct SET bal = 0", "SAVEPOINT a", "RELEASE a",
		"ROLLBACK TO a", "rollback to savepoint a", "ROLLBACK WORK TO a",
		"ROLLBACK TRANSACTION TO SAVEPOINT a", "PREPARE stmt AS SELECT 1",
		"-- COMMIT\nSELECT 1", "/* COMMIT */ SELECT 1", "/* not closed COMMIT", "-- COMMIT",
		"commit_order", "endless", "WITH x AS (SELECT 1) SELECT * FROM x",
		"-- name: Debit :exec\nUPDATE acct SET bal = bal - $1",
	} {
		if word := Controls(sql); word != "" {
			t.Errorf("%q: %s is refused", sql, word)
		}
	}
}
