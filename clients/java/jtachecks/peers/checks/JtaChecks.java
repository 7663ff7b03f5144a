package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import bank.Entry;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.arjuna.ats.internal.jta.transaction.arjunacore.TransactionSynchronizationRegistryImple;
import com.zaxxer.hikari.HikariDataSource;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import io.agroal.narayana.NarayanaTransactionIntegration;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.GavelJtaPlatform;
import jakarta.transaction.RollbackException;
import jakarta.transaction.SystemException;
import jakarta.transaction.TransactionManager;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import javax.sql.XAConnection;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.Test;
import org.postgresql.core.BaseConnection;
import org.postgresql.ds.PGSimpleDataSource;
import org.postgresql.xa.PGXADataSource;

/** JTA without Spring. */
final class JtaChecks extends Checks {
  private static final Duration POOL_TIMEOUT = Duration.ofMinutes(1);

  private final Gavel gavel = Gavel.connect();
  private final GavelJta jta = new GavelJta(gavel);
  private final DataSource a = jta.dataSource("bank_a", connect(A));
  private final DataSource b = jta.dataSource("bank_b", connect(B));

  private static DataSource connect(String url) {
    PGSimpleDataSource source = new PGSimpleDataSource();
    source.setUrl(url);
    return source;
  }

  @Test
  void gavelFollowsTheTable() throws Exception {
    runTable(new JtaTable.Product("gavel", jta, jta, jta, a, b));
  }

  private static TransactionManager startNarayana() throws Exception {
    arjPropertyManager.getCoreEnvironmentBean().setNodeIdentifier("checks");
    arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
    return com.arjuna.ats.jta.TransactionManager.transactionManager();
  }

  @Test
  void narayanaFollowsTheTable() throws Exception {
    TransactionManager manager = startNarayana();
    runTable(new JtaTable.Product("narayana", manager,
        com.arjuna.ats.jta.UserTransaction.userTransaction(),
        new TransactionSynchronizationRegistryImple(),
        agroal(A, manager, 10), agroal(B, manager, 10)));
  }

  private static DataSource agroal(String url, TransactionManager manager, int size)
      throws SQLException {
    return AgroalDataSource.from(new AgroalDataSourceConfigurationSupplier()
        .connectionPoolConfiguration(pool -> pool.maxSize(size).acquisitionTimeout(POOL_TIMEOUT)
            .transactionIntegration(new NarayanaTransactionIntegration(
                manager, new TransactionSynchronizationRegistryImple()))
            .connectionFactoryConfiguration(
                driver -> driver.connectionProviderClass(PGXADataSource.class).jdbcUrl(url))));
  }

  private static void runTable(JtaTable.Product product) throws Exception {
    String table = Files.readString(Path.of(JtaChecks.class.getResource("/jta.txt").toURI()));
    List<String> wrong = new ArrayList<>();
    for (String row : table.replaceAll("(?m)^#.*", "").strip().split("\n+(?=\\S)")) {
      String[] lines = row.split("\n +");
      String want = lines[1];
      for (String line : lines) {
        if (line.startsWith(product.name() + ": ")) {
          want = line.split(": ")[1];
        }
      }
      String got = new JtaTable(product).run(lines[0]);
      if (!got.equals(want)) {
        wrong.add("\n" + lines[0] + "\n  got  " + got + "\n  want " + want);
      }
    }
    assertEquals(List.of(), wrong);
  }

  @Test
  void gavelFreesThePoolOfAForgottenTransaction() throws Exception {
    try (HikariDataSource pool = new HikariDataSource()) {
      pool.setJdbcUrl(A);
      pool.setMaximumPoolSize(1);
      pool.setConnectionTimeout(POOL_TIMEOUT.toMillis());
      Connection unwrapped = forgetTransaction(jta, jta.dataSource("bank_a", pool));
      assertTrue(unwrapped.isClosed());
    }
  }

  @Test
  void narayanaFreesThePoolOfAForgottenTransaction() throws Exception {
    TransactionManager manager = startNarayana();
    forgetTransaction(manager, agroal(A, manager, 1));
  }

  /** Takes a pool with one connection, and returns the forgotten transaction's driver object. */
  private Connection forgetTransaction(TransactionManager manager, DataSource pool)
      throws Exception {
    pool.getConnection().close();
    manager.setTransactionTimeout(5);
    manager.begin();
    manager.setTransactionTimeout(0);
    Connection unwrapped;
    try (Connection connection = pool.getConnection()) {
      write(connection, entry);
      unwrapped = connection.unwrap(BaseConnection.class);
    }
    var forgotten = manager.suspend();
    try (Connection next = pool.getConnection()) {
      manager.resume(forgotten);
      assertThrows(RollbackException.class, manager::commit);
      write(next, entry);
    }
    assertEquals("a", where(entry));
    return unwrapped;
  }

  @Test
  void foreignResourceIsRefusedByName() throws Exception {
    PGXADataSource source = new PGXADataSource();
    source.setUrl(B);
    XAConnection foreign = source.getXAConnection();
    jta.begin();
    String message = assertThrows(SystemException.class,
        () -> jta.getTransaction().enlistResource(foreign.getXAResource())).getMessage();
    foreign.close();
    assertEquals(message, assertThrows(RollbackException.class, jta::commit).getMessage());
    assertTrue(message.contains("PGXAConnection") && message.contains("outbox"), message);
  }

  @Test
  void boundTransactionKeepsItsWork() throws Exception {
    Transaction transaction = gavel.begin(Options.over());
    write(transaction.join("bank_a", connect(A)), entry);
    jta.bind(transaction);
    write(b.getConnection(), entry);
    assertEquals("", where(entry));
    jta.commit();
    assertEquals("ab", where(entry));
  }

  @Test
  void secondPoolOfOneResourceIsRefused() throws Exception {
    jta.begin();
    write(a.getConnection(), entry);
    assertThrows(SQLException.class,
        () -> write(jta.dataSource("bank_a", connect(B)).getConnection(), entry + 1));
    assertThrows(RollbackException.class, jta::commit);
  }

  @Test
  void hibernateFlushesAtTheCommit() throws Exception {
    Configuration settings = new Configuration().addAnnotatedClass(Entry.class)
        .setProperty("hibernate.cache.use_second_level_cache", "false")
        .setProperty("hibernate.transaction.coordinator_class", "jta");
    settings.getProperties().put("jakarta.persistence.jtaDataSource", a);
    settings.getProperties().put("hibernate.transaction.jta.platform", new GavelJtaPlatform(jta));
    try (SessionFactory factory = settings.buildSessionFactory()) {
      jta.begin();
      factory.getCurrentSession().persist(new Entry(entry));
      write(b.getConnection(), entry);
      jta.commit();
    }
    assertEquals("ab", where(entry));
  }
}
