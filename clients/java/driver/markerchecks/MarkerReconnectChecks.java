import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Options;
import io.github.gaveltx.jta.GavelJta;
import jakarta.transaction.RollbackException;
import jakarta.transaction.SystemException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** A delegate that loses its session at any step must report what has happened at both banks. */
final class MarkerReconnectChecks {
  private static final Banks BANK = Transfer.BANK;
  private static final String COMMIT = "COMMIT AND";
  private static final String MARKER = "INTO gavel.marker";
  /** A part of each statement of a transfer, in their order. */
  private static final List<String> STEPS = List.of("gavel_guard", "UPDATE acct", "GET_LOCK",
      "RELEASE SAVEPOINT", "INTO gavel.branch", MARKER, COMMIT, "RELEASE_LOCK");
  private static final String SEQUENTIAL = "mariadb:sequential://HOST";
  private static final String AT_ONCE = "&deniedListTimeout=0";
  private static final String REPLAY = "&transactionReplay=true" + AT_ONCE;
  /** MariaDB's driver ignores the settings that it does not know. */
  private static final String OWN_DRIVER = BANK.url.split(":")[1] + "://HOST";
  private static final String RECONNECT = "&autoReconnect=true";

  @Test
  void autoReconnectKeepsTransfersAtomic() throws Exception {
    cutEachStep(OWN_DRIVER, RECONNECT);
    cutEachStep(OWN_DRIVER, RECONNECT + "&autoReconnectForPools=true&useLocalSessionState=true");
  }

  @Test
  void failoverKeepsTransfersAtomic() throws Exception {
    cutEachStep(SEQUENTIAL, AT_ONCE);
  }

  @Test
  void replayKeepsTransfersAtomic() throws Exception {
    cutEachStep(SEQUENTIAL, REPLAY);
  }

  private static HikariDataSource newPool(ReplyCutter relay, String start, String settings) {
    return Banks.newPool(BANK.formatUrl(start.replace("HOST", relay.host()), settings));
  }

  private static void cutEachStep(String start, String settings) throws Exception {
    try (ReplyCutter relay = new ReplyCutter(BANK.host);
        HikariDataSource pool = newPool(relay, start, settings)) {
      for (int step = 0; step < STEPS.size(); step++) {
        for (boolean isSent : List.of(false, true)) {
          String context = STEPS.get(step) + (isSent ? " sent" : " lost") + " with " + settings;
          new Transfer().run(Banks.GAVEL, pool); // The next transfer sends no IDENTIFY.
          if (isSent) {
            relay.cutAfter(STEPS.get(step));
          } else {
            relay.cutBefore(STEPS.get(step));
          }
          Transfer transfer = new Transfer();
          int result = attempt(transfer, pool);
          assertTrue(relay.hasCut(), context);
          transfer.expect(result, result, context);
          boolean hasCommitted = step + (isSent ? 1 : 0) > STEPS.indexOf(COMMIT);
          // A replay may repeat the work of a transaction that is still alone.
          if (!settings.equals(REPLAY) || step > STEPS.indexOf("GET_LOCK")) {
            assertEquals(hasCommitted ? 1 : 0, result, context);
          }
        }
      }
    }
  }

  /** Returns 1 after a commit, and 0 after a rollback. */
  private static int attempt(Transfer transfer, HikariDataSource pool) throws SQLException {
    try {
      transfer.run(Banks.GAVEL, pool);
      return 1;
    } catch (AbortedException e) {
      return 0;
    } catch (SQLException e) {
      assertTrue(String.valueOf(e.getSQLState()).matches("08...|25S03"), "unexpected " + e);
      return 0;
    }
  }

  /** The adapter may have sent a KILL for the session, which would hit the next borrower. */
  @Test
  void sessionIsClosedAfterALateCommit() throws Exception {
    Transfer transfer = new Transfer();
    try (ReplyCutter relay = new ReplyCutter(BANK.host);
        HikariDataSource pool = newPool(relay, OWN_DRIVER, "")) {
      String[] sessions = new String[2];
      transfer.run(Banks.GAVEL, pool, connection -> {
        sessions[0] = Banks.readSession(connection);
        relay.delay(COMMIT, Duration.ofMillis(1100));
      });
      transfer.run(Banks.GAVEL, pool, connection -> sessions[1] = Banks.readSession(connection));
      assertNotEquals(sessions[0], sessions[1]);
    }
    transfer.expect(2, 2, "a late commit");
  }

  @Test
  void replayCommitsALoneFrameworkOnlyOnce() throws Exception {
    Transfer transfer = new Transfer();
    GavelJta jta = new GavelJta(Banks.GAVEL);
    try (ReplyCutter relay = new ReplyCutter(BANK.host);
        HikariDataSource pool = newPool(relay, SEQUENTIAL, REPLAY)) {
      jta.begin();
      Connection connection = jta.dataSource(Transfer.DELEGATE, pool).getConnection();
      Banks.run(connection, "CREATE OR REPLACE VIEW one AS SELECT 1"); // No guard is checked now.
      transfer.credit(connection);
      relay.cutAfter(COMMIT);
      assertThrows(SystemException.class, jta::commit);
    }
    transfer.expect(0, 1, "a lost reply");
  }

  @Test
  void silentReconnectCommitsNoPartOfALoneFramework() throws Exception {
    Transfer transfer = new Transfer();
    GavelJta jta = new GavelJta(Banks.GAVEL);
    try (Connection switching = newProxy(Connection.class, new SessionSwitcher("DO 1"))) {
      jta.begin();
      Connection connection = jta
          .dataSource(Transfer.DELEGATE, new SingleConnectionDataSource(switching, true))
          .getConnection();
      transfer.credit(connection);
      Banks.run(connection, "DO 1");
      transfer.credit(connection);
      assertThrows(RollbackException.class, jta::commit);
    }
    transfer.expect(0, 0, "a new session");
  }

  @Test
  void commitInANewSessionProvesNothing() throws Exception {
    Transfer transfer = new Transfer();
    try (Connection connection = newProxy(Connection.class, new SessionSwitcher(MARKER))) {
      assertThrows(AbortedException.class, () -> Banks.GAVEL.transaction(Options.over(), tx -> {
        transfer.credit(tx.join(Transfer.DELEGATE, connection));
        return transfer.credit(tx, Transfer.POSTGRES, Transfer.POSTGRES_POOL);
      }));
    }
    transfer.expect(0, 0, "a COMMIT in an empty session");
  }

  private static <T> T newProxy(Class<T> type, InvocationHandler handler) {
    return type.cast(
        Proxy.newProxyInstance(Banks.class.getClassLoader(), new Class<?>[] {type}, handler));
  }

  private static Object forward(Object target, Method method, Object[] args) throws Throwable {
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }

  /** Imitates a pooler that continues in a new session, without an error, after a text. */
  private static final class SessionSwitcher implements InvocationHandler {
    private final String text;
    private Connection session = DriverManager.getConnection(BANK.url);

    SessionSwitcher(String text) throws SQLException {
      this.text = text;
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
      return switch (method.getName()) {
        case "isWrapperFor" -> false;
        case "hashCode" -> hashCode();
        case "equals" -> proxy == args[0];
        case "createStatement" -> watchForText(session.createStatement());
        default -> forward(session, method, args);
      };
    }

    private Statement watchForText(Statement statement) {
      return newProxy(Statement.class, (proxy, method, args) -> {
        Object result = forward(statement, method, args);
        if (args != null && args[0].toString().contains(text)) {
          session.close();
          session = DriverManager.getConnection(BANK.url);
          session.setAutoCommit(false);
        }
        return result;
      });
    }
  }
}
