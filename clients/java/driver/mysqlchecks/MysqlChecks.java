import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import javax.sql.DataSource;

/** The arguments are an address without a coordinator, and URLs without access to its tables. */
public final class MysqlChecks {
  private static final String INSERT = "INSERT INTO ledger VALUES ('check 1'), ('check 2')";
  private static final String READ = " FROM ledger WHERE transfer LIKE 'check%' ORDER BY transfer";
  private static final Options BANK = Options.over("bank");

  private MysqlChecks() {}

  public static void main(String[] args) throws SQLException {
    Gavel inTest = Gavel.builder().address(args[0]).testMode(true).build();
    for (String url : List.of(args).subList(1, args.length)) {
      try (HikariDataSource pool = new HikariDataSource()) {
        pool.setJdbcUrl(url);
        pool.setMaximumPoolSize(1);
        inTest.transaction(BANK, tx -> run(tx.join("bank", pool), INSERT, 0));
        streamErrorPreventsCommit(inTest, pool, url.startsWith("jdbc:mysql"));
        abortedConnectionLeavesUnknownPool(inTest, pool);
        readOnlyRejectsWrites(Gavel.builder().address(args[0]).build(), pool);
      }
    }
  }

  private static void streamErrorPreventsCommit(Gavel gavel, DataSource pool, boolean isMysql) {
    String query = "SELECT IF(transfer = 'check 2', refuse('22012'), 0)" + READ;
    assertThrows(AbortedException.class, () -> gavel.transaction(BANK, tx -> {
      Connection bank = tx.join("bank", pool);
      int fetchSize = isMysql ? Integer.MIN_VALUE : 1;
      return assertThrows(SQLException.class, () -> run(bank, query, fetchSize));
    }));
  }

  private static void abortedConnectionLeavesUnknownPool(Gavel gavel, DataSource pool)
      throws SQLException {
    try (Connection lent = pool.getConnection()) {
      assertThrows(AbortedException.class, () -> gavel.transaction(BANK,
          tx -> run(tx.join("bank", lent), "USE information_schema", 0)));
    }
    try (Connection next = pool.getConnection()) {
      assertEquals(2, run(next, "SELECT 1" + READ, 0));
    }
  }

  private static void readOnlyRejectsWrites(Gavel gavel, DataSource pool) throws SQLException {
    Options reading = BANK.withReadOnly(true).withIsolation(Options.Isolation.SERIALIZABLE);
    int rows = gavel.transaction(reading, tx -> run(tx.join("bank", pool), "SELECT 1" + READ, 0));
    assertEquals(2, rows);
    SQLException refusal = assertThrows(SQLException.class,
        () -> gavel.transaction(reading, tx -> run(tx.join("bank", pool), INSERT, 0)));
    assertEquals(1792, refusal.getErrorCode());
  }

  /** Returns the number of result rows. */
  private static int run(Connection connection, String sql, int fetchSize) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.setFetchSize(fetchSize);
      ResultSet rows = statement.execute(sql) ? statement.getResultSet() : null;
      int count = 0;
      while (rows != null && rows.next()) {
        count++;
      }
      return count;
    }
  }
}
