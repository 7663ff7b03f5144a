package sqltx_test

import (
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
	"github.com/gavel-tx/gavel/internal/testutil/banktest"
	"github.com/gavel-tx/gavel/internal/testutil/testdb"
	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

// maria is the server of the tests that mix databases.
var maria *mariahost.Server

func TestMain(m *testing.M) {
	testmain.Run(m, append(banktest.Servers(),
		testdb.MariaDB(&maria, mariahost.Config{Name: "stock"}, stock()...))...)
}

// stock sets a server up as a user does: neither account may do everything.
func stock() []string {
	statements := append(xabranch.Schema(), "CREATE DATABASE stock", "CREATE DATABASE other",
		`CREATE TABLE stock.goods (id VARCHAR(20) PRIMARY KEY, n INT NOT NULL CHECK (n >= 0))
		ENGINE = InnoDB`, "CREATE USER app@localhost", "CREATE USER gavel@localhost",
		"GRANT ALL ON stock.* TO app@localhost", "GRANT ALL ON other.* TO app@localhost",
		"GRANT SELECT ON stock.* TO gavel@localhost",
		`CREATE FUNCTION stock.fails(i INT) RETURNS INT DETERMINISTIC MODIFIES SQL DATA BEGIN
			IF i > 1 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'one too many'; END IF;
			RETURN i;
		END`)
	return append(statements, xabranch.Grants("app@localhost", "gavel@localhost")...)
}
