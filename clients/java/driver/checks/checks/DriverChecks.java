package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** What the client sends through a wrapper, and what it sends to pgjdbc below the wrapper. */
final class DriverChecks extends Checks {
  private static final Options BOTH = Options.over("bank_a", "bank_b");
  private static final String INSERT = "INSERT INTO public.ledger VALUES (?)";

  private final Gavel gavel = Gavel.connect();

  /** Records each text, as a tracer or a firewall does. */
  private static <T> T recordTexts(Class<T> type, Object target, List<String> texts) {
    return type.cast(Proxy.newProxyInstance(DriverChecks.class.getClassLoader(),
        new Class<?>[] {type}, (proxy, method, args) -> {
          if (method.getName().matches("execute.*|prepare.*") && args != null) {
            texts.add(((String) args[0]).strip());
          }
          try {
            Object result = method.invoke(target, args);
            Class<?> returned = method.getReturnType();
            return returned == Connection.class || returned == Statement.class
                ? recordTexts(returned, result, texts)
                : result;
          } catch (InvocationTargetException e) {
            throw e.getCause();
          }
        }));
  }

  static HikariDataSource newPool(String url) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    return pool;
  }

  @Test
  void wrapperSeesOnlyTheProgramsStatements() throws SQLException {
    List<String> texts = new CopyOnWriteArrayList<>();
    try (HikariDataSource a = newPool(A); HikariDataSource b = newPool(null)) {
      b.setDataSource(recordTexts(DataSource.class, new DriverManagerDataSource(B), texts));
      gavel.transaction(BOTH, tx -> {
        write(tx.join("bank_a", recordTexts(DataSource.class, a, texts)), entry);
        tx.publish("bank_a", new Message("checks", entry, new byte[0], Map.of()));
        return write(tx.join("bank_b", b), entry);
      });
    }
    assertEquals(List.of(INSERT, INSERT), texts);
    assertEquals("ab", where(entry));
  }

  @Test
  void restartRepeatsTheProgramsStatementThroughTheWrapper() throws SQLException {
    List<String> texts = new CopyOnWriteArrayList<>();
    String level = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
    try (HikariDataSource a = newPool(A)) {
      DataSource wrapped = recordTexts(DataSource.class, a, texts);
      gavel.transaction(BOTH, tx -> tx.join("bank_a", wrapped).createStatement().execute(level));
    }
    assertEquals(List.of(level, level), texts);
  }

  @Test
  void connectionThatIsClosedEarlyReturnsToItsPoolClean() throws SQLException {
    try (HikariDataSource a = newPool(A)) {
      a.setAutoCommit(false);
      assertThrows(AbortedException.class, () -> gavel.transaction(BOTH, tx -> {
        try (Connection lent = a.getConnection()) {
          return tx.join("bank_a", lent);
        }
      }));
      try (Connection next = a.getConnection()) {
        write(next, entry);
        next.commit();
      }
    }
    assertEquals("a", where(entry));
  }

  @ParameterizedTest
  @ValueSource(strings = {"prepareThreshold=-1", "prepareThreshold=1", "preferQueryMode=simple",
      "preferQueryMode=extendedCacheEverything", "autosave=always"})
  void commitsWithOption(String option) throws SQLException {
    try (HikariDataSource a = newPool(A + "&" + option);
        HikariDataSource b = newPool(B + "&" + option)) {
      Gavel.Work<Integer, SQLException> transfer = () -> gavel.transaction(Options.over(),
          tx -> write(tx.join("bank_a", a), entry) + write(tx.join("bank_b", b), entry));
      for (int i = 0; i < 4; i++) { // Later rounds use cached plans.
        transfer.run();
        assertEquals("ab", where(entry));
        gavel.transaction(Options.over(), tx -> write(tx.join("bank_a", a), entry));
        assertEquals("a", where(entry));
      }
      gavel.locked(entry, Duration.ofMinutes(1), Duration.ZERO, lock -> transfer.run());
      assertEquals("ab", where(entry));
    }
  }
}
