//go:build soak

package guides

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gavel-tx/gavel/internal/testutil/testmain"
	"github.com/gavel-tx/gavel/participant/mysql/mariahost"
)

func TestJava(t *testing.T) {
	t.Parallel()
	r := startDev(t)
	r.setJDBCAddresses()
	r.startTLSProxy()
	r.env["SERVICE_PORT"] = fmt.Sprint(testmain.ReservedPort(t))
	r.replace("{ … }", "{}")
	r.copyProgram("java")
	r.buildJava("boot3,jta,web")

	r.expectAtomic("$JAVA plain.Steps useJdbc", transferred)
	r.expect("$JAVA plain.Steps execute; $JAVA plain.Steps execute", transferred)
	r.expect("$JAVA plain.Steps publishUnderLock", "alice -30, message reports nightly ok; bob +30")
	r.expect("$JAVA plain.Steps useRouter", transferred)
	r.expect("$JAVA plain.Steps useHibernate", "order invoice; bob +30")

	const post = "curl -fsS -m 60 -X POST 127.0.0.1:$SERVICE_PORT"
	// Spring starts slowly on a loaded machine, so each stage has a separate timeout.
	stages := []string{"Tomcat initialized", "Initialized JPA", "Started Application"}
	app := r.start("$JAVA bank.Application --spring.profiles.active=java", stages...)
	r.expectAtomic(post+"/transfer", transferred)
	r.expect(strings.Repeat(post+"/once -d requestId=17\n", 2), transferred)
	r.expectAtomic(post+"/jpa", "order book; order invoice")
	app.Stop(t.Context(), syscall.SIGKILL)
	r.expect("$JAVA -Dspring.profiles.active=java -Dgavel.address=http://"+
		testmain.RefusingAddr(t)+" bank.Slice", "", "orders in the test: 1")

	r.start("$JAVA bank.Application --spring.profiles.active=jta", stages...)
	r.expect(post+"/pay", "message paid 1 {}, order book")
	r.exec(r.banks[1], "INSERT INTO veto DEFAULT VALUES")
	r.expect("! "+post+"/send -d text=declined", "")
	r.expect(post+"/send -d text=accepted; "+post+"/receive", "alice -31; bob +31", "accepted")
}

// TestMySQL runs the guides' code for MySQL, in Java and in Go.
func TestMySQL(t *testing.T) {
	t.Parallel()
	r, port := newReader(t), fmt.Sprint(testmain.ReservedPort(t))
	mysqld := filepath.Join(testmain.Tool(t, "mysql-8.4"), "bin", "mysqld")
	stock, err := mariahost.Installation{Server: mysqld}.Start(t.Context(), mariahost.Config{
		Settings: []string{"skip-networking=0", "bind-address=127.0.0.1", "port=" + port}})
	r.must(err)
	t.Cleanup(func() {
		stock.Kill()
		r.must(stock.Stop(context.Background()))
	})
	r.must(stock.Exec(t.Context(), "CREATE DATABASE stock",
		"CREATE USER admin, app IDENTIFIED BY 'secret'",
		"GRANT ALL ON *.* TO admin WITH GRANT OPTION",
		"CREATE TABLE stock.acct (id varchar(9) PRIMARY KEY, bal bigint)",
		"INSERT INTO stock.acct VALUES ('bob', 0)", "GRANT SELECT, UPDATE ON stock.* TO app"))
	r.initBank("--resource stock=mysql://admin@127.0.0.1:" + port + "/stock")
	coordinator := r.startCoordinator("bank_a", "stock")

	r.env["STOCK"] = stock.DSN("app:secret", "stock")
	r.buildGo()
	r.expectAtomic("steps mysql", "alice -30")

	r.replace("bank_b", "stock", "//b/bank", "//127.0.0.1:"+port+"/stock",
		"//a/bank", "//"+r.parseURL("BANK_A").Host+"/postgres")
	r.env["A"], r.env["B"] = "secret", "secret"
	r.writeSpringProgram("{{mysql.md: jdbc:mysql}}")
	r.buildJava("boot4")
	r.expectAtomic("$JAVA bank.Main"+withoutUnusedLibraries, "alice -30",
		"{{mysql.md: alice has 940}}")
	// The constraint is refused unless bob has received exactly two transfers.
	r.must(stock.Exec(t.Context(), "ALTER TABLE stock.acct ADD CHECK (bal = 60)"))

	r.env["STOCK_ADMIN"] = "mysql://admin@127.0.0.1:" + port + "/stock"
	coordinator.Kill() // The settings lack its port, so the trials start their own.
	r.run("{{mysql.md: --delegate stock}}", "is COMMITTED at stock")
	const forbidOptIn = "ALTER TABLE gavel.branch ADD CHECK (name NOT LIKE 'delegate.%')"
	if stock.Exec(t.Context(), forbidOptIn) == nil {
		t.Error("the database has not opted in")
	}
	r.run("{{mysql.md: --delegate none}}", "is COMMITTED at stock")
	r.must(stock.Exec(t.Context(), forbidOptIn))
}
