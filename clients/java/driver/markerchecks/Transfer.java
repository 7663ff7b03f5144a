import static org.junit.jupiter.api.Assertions.assertEquals;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** One account at two banks. Here bank_a is at PostgreSQL, and bank_b has markers. */
final class Transfer {
  static final String POSTGRES = "bank_a";
  static final String DELEGATE = "bank_b";
  /** It observes bank_b, whether that is at MySQL or at MariaDB. */
  static final Banks BANK = Banks.MYSQL;
  static final HikariDataSource POSTGRES_POOL = Banks.newPool(System.getenv("JDBC_A"));

  interface Work {
    void run(Connection delegate) throws SQLException;
  }

  final String account;

  Transfer() throws SQLException {
    account = BANK.openAccount();
    runAtPostgres("INSERT INTO acct VALUES ('" + account + "', 0)");
  }

  private static String runAtPostgres(String sql) throws SQLException {
    try (Connection connection = POSTGRES_POOL.getConnection()) {
      return Banks.run(connection, sql);
    }
  }

  /** Returns how often the session has run a kind of statement, such as "xa_start". */
  static int count(DataSource pool, String command) throws SQLException {
    try (Connection connection = pool.getConnection();
        var rows = connection.createStatement()
            .executeQuery("SHOW SESSION STATUS LIKE 'Com_" + command + "'")) {
      rows.next();
      return rows.getInt(2);
    }
  }

  void credit(Connection connection) throws SQLException {
    Banks.run(connection, Banks.add(account, 1));
  }

  Connection credit(Transaction tx, String resource, DataSource pool) throws SQLException {
    Connection connection = tx.join(resource, pool);
    credit(connection);
    return connection;
  }

  /** Credits the delegate, then PostgreSQL, and then does more work at the delegate. */
  void run(Gavel gavel, DataSource pool, Work rest) throws SQLException {
    gavel.transaction(Options.over(), tx -> {
      Connection delegate = credit(tx, DELEGATE, pool);
      credit(tx, POSTGRES, POSTGRES_POOL);
      rest.run(delegate);
      return null;
    });
  }

  void run(Gavel gavel, DataSource pool) throws SQLException {
    run(gavel, pool, delegate -> {});
  }

  /** Is like {@link #run}, without PostgreSQL. */
  void runAlone(Gavel gavel, DataSource pool, Work rest) throws SQLException {
    gavel.transaction(Options.over(), tx -> {
      rest.run(credit(tx, DELEGATE, pool));
      return null;
    });
  }

  /** Waits for the transactions that hold the account. */
  void expect(int atPostgres, int atDelegate, String context) throws SQLException {
    String balance = runAtPostgres("SELECT bal FROM acct WHERE id = '" + account + "' FOR UPDATE");
    assertEquals(atPostgres + " and " + atDelegate, balance + " and " + BANK.readBalance(account),
        context);
  }
}
