package plain;

import billing.Invoice;
import io.github.gaveltx.*;
import io.github.gaveltx.jta.*;
import java.nio.file.Path;
import java.sql.*;
import java.time.Duration;
import java.util.Map;
import javax.sql.DataSource;
import org.hibernate.cfg.Configuration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Runs the code of the Java guides that needs no Spring Boot. The argument names the method. */
public final class Steps {
  static final DataSource poolA = new DriverManagerDataSource(System.getenv("JDBC_A"));
  static final DataSource poolB = new DriverManagerDataSource(System.getenv("JDBC_B"));

  public static void main(String[] args) throws Exception {
    Steps.class.getDeclaredMethod(args[0]).invoke(null);
  }

  static void debit(Connection bank) throws SQLException {
    bank.createStatement().execute("UPDATE acct SET bal = bal - 30 WHERE id = 'alice'");
  }

  static void debit(DataSource bank) throws SQLException {
    debit(bank.getConnection());
  }

  static void credit(Connection bank) throws SQLException {
    bank.createStatement().execute("UPDATE acct SET bal = bal + 30 WHERE id = 'bob'");
  }

  static void credit(DataSource bank) throws SQLException {
    credit(bank.getConnection());
  }

  static void useJdbc() throws Exception {
    // {{java.md: gavel.transaction}}
  }

  static void execute() throws Exception {
    Gavel gavel = Gavel.connect();
    // {{clients.md: gavel.execute(Request}}
  }

  static void publishUnderLock() throws Exception {
    Gavel gavel = {{isolation.md span: Gavel.configure().globalLevel}}.build();
    String topic = "reports";
    String key = "nightly";
    byte[] payload = {'o', 'k'};
    gavel.locked("report", Duration.ofMinutes(1), Duration.ZERO, lock ->
        gavel.transaction(Options.over("bank_a", "bank_b"), tx -> {
          debit(tx.join("bank_a", poolA));
          credit(tx.join("bank_b", poolB));
          {{java.md span: tx.publish}};
          return null;
        }));
  }

  static class BankRouter extends AbstractRoutingDataSource {
    String key = "a";

    @Override
    protected Object determineCurrentLookupKey() {
      return key;
    }
  }

  // {{jta.md: BankRouter}}

  static void useRouter() throws Exception {
    GavelJta jta = new GavelJta(Gavel.connect());
    BankRouter router = (BankRouter) new Steps().router(jta);
    router.afterPropertiesSet();
    jta.begin();
    debit(router);
    router.key = "b";
    credit(router);
    jta.commit();
  }

  static void useHibernate() throws Exception {
    GavelJta jta = new GavelJta(Gavel.connect());
    DataSource a = jta.dataSource("bank_a", poolA);
    Configuration hibernate = new Configuration().addAnnotatedClass(Invoice.class);
    hibernate.getProperties().putAll({{jta.md: coordinator_class}});
    try (var factory = hibernate.buildSessionFactory()) {
      jta.begin();
      factory.createEntityManager().persist(new Invoice());
      credit(jta.dataSource("bank_b", poolB));
      jta.commit();
    }
  }
}
