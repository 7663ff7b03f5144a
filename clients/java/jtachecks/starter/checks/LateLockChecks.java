package checks;

import static io.github.gaveltx.Options.Isolation.REPEATABLE_READ;
import static io.github.gaveltx.Options.Isolation.SERIALIZABLE;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** A LOCK TABLE after NOTIFY either precedes the snapshot, or causes a warning. */
final class LateLockChecks extends Checks {
  private final Gavel gavel = Gavel.connect();

  private boolean warns(Options.Isolation level, String first, boolean isHidden)
      throws SQLException {
    Logger log = Logger.getLogger("io.github.gaveltx");
    List<String> messages = new CopyOnWriteArrayList<>();
    log.setLevel(Level.WARNING);
    log.setFilter(record -> messages.add(record.getMessage()));
    try (Connection own = DriverManager.getConnection(A)) {
      String table = System.getenv("SCHEMA") + ".late_lock";
      own.createStatement().execute("CREATE TABLE IF NOT EXISTS " + table + " ()");
      gavel.transaction(Options.over().withIsolation(level), tx -> {
        Connection joined = tx.join("bank_a", own);
        joined.createStatement().execute(first);
        return (isHidden ? own : joined).createStatement().execute("LOCK TABLE " + table);
      });
    } finally {
      log.setFilter(null);
      log.setLevel(null);
    }
    return messages.toString().contains("LOCK TABLE at bank_a follows the snapshot");
  }

  @Test
  void onlyALateLockCausesAWarning() throws SQLException {
    assertFalse(warns(REPEATABLE_READ, "NOTIFY late_lock", false));
    assertTrue(warns(REPEATABLE_READ, "NOTIFY late_lock", true));
    assertTrue(warns(REPEATABLE_READ, "NOTIFY late_lock; SAVEPOINT s", false));
    assertTrue(warns(SERIALIZABLE, "NOTIFY late_lock", false));
  }
}
