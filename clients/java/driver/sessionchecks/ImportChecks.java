import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.GavelException;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import java.sql.BatchUpdateException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import org.junit.jupiter.api.Test;

/** A batch continues after its error, which in a bulk insert would undo all earlier work. */
final class ImportChecks {
  private static final Banks BANK = Banks.MARIADB;

  @Test
  void errorOfABatchKeepsEarlierWork() throws SQLException {
    for (String url : List.of(BANK.formatUrl("mysql://HOST", ""),
        BANK.formatUrl("mysql://HOST", "&rewriteBatchedStatements=true"),
        BANK.formatUrl("mariadb://HOST", ""),
        BANK.formatUrl("mariadb://HOST", "&useBulkStmtsForInserts=false"))) {
      for (Gavel gavel : List.of(Banks.GAVEL, Banks.OFFLINE)) {
        for (boolean isFilled : List.of(false, true)) {
          checkImport(url, gavel, isFilled);
        }
      }
    }
  }

  @Test
  void batchThatTurnsTheChecksOffCannotCommitALoss() throws SQLException {
    for (String url : List.of(BANK.formatUrl("mysql://HOST", ""),
        BANK.formatUrl("mariadb://HOST", "&useBulkStmtsForInserts=false"))) {
      for (boolean isPrepared : List.of(false, true)) {
        BANK.observe("CREATE OR REPLACE TABLE imported (id INT PRIMARY KEY)");
        String account = BANK.openAccount();
        try (Connection connection = DriverManager.getConnection(url);
            Transaction tx = Banks.GAVEL.begin(Options.over(BANK.resource))) {
          Connection joined = tx.join(BANK.resource, connection);
          Banks.run(joined, Banks.add(account, 1));
          try (Statement batch = isPrepared ? prepareBatch(joined) : createBatch(joined)) {
            assertThrows(BatchUpdateException.class, batch::executeBatch, url);
          }
          assertThrows(GavelException.class, tx::commit, url);
        }
        assertEquals(0, BANK.readBalance(account), url);
      }
    }
  }

  private static Statement createBatch(Connection connection) throws SQLException {
    Statement batch = connection.createStatement();
    batch.addBatch("SET unique_checks = 0, foreign_key_checks = 0");
    batch.addBatch("INSERT INTO imported VALUES (1)");
    batch.addBatch("INSERT INTO imported VALUES (1)");
    return batch;
  }

  private static Statement prepareBatch(Connection connection) throws SQLException {
    PreparedStatement batch = connection.prepareStatement(
        "SET STATEMENT unique_checks = 0, foreign_key_checks = 0 FOR INSERT INTO imported VALUES (?)");
    for (int id : List.of(1, 1)) {
      batch.setInt(1, id);
      batch.addBatch();
    }
    return batch;
  }

  private static void checkImport(String url, Gavel gavel, boolean isFilled) throws SQLException {
    BANK.observe("CREATE OR REPLACE TABLE imported (id INT PRIMARY KEY)"
        + (isFilled ? " SELECT 9 AS id" : ""));
    String account = BANK.openAccount();
    try (Connection connection = DriverManager.getConnection(url)) {
      Banks.run(connection, "SET unique_checks = 0, foreign_key_checks = 0");
      try (Transaction tx = gavel.begin(Options.over(BANK.resource))) {
        Connection joined = tx.join(BANK.resource, connection);
        Banks.run(joined, Banks.add(account, 1));
        try (PreparedStatement insert = joined.prepareStatement("INSERT INTO imported VALUES (?)")) {
          for (int id : List.of(1, 2, 2, 3, 4)) {
            insert.setInt(1, id);
            insert.addBatch();
          }
          assertThrows(BatchUpdateException.class, insert::executeBatch, url);
        }
        tx.commit();
      }
      Banks.run(connection, "DO ~0 + @@unique_checks"); // It overflows unless the setting is off.
    }
    assertEquals(1, BANK.readBalance(account), url);
  }
}
