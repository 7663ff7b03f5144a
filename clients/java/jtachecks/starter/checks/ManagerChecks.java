package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.springframework.transaction.annotation.Propagation.NESTED;
import static org.springframework.transaction.annotation.Propagation.NOT_SUPPORTED;
import static org.springframework.transaction.annotation.Propagation.REQUIRED;
import static org.springframework.transaction.annotation.Propagation.REQUIRES_NEW;

import io.github.gaveltx.jta.GavelJta;
import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;

/** A second transaction manager at bank_b, within a transaction of gavel. */
final class ManagerChecks extends Checks {
  private GavelJta jta;
  private PlatformTransactionManager gavel;
  private JdbcTemplate bank;
  private ApplicationContext application;

  static class InitializedFactory {
    @Bean
    EntityManagerFactory entries(@Qualifier("bank_b") DataSource bank) {
      var factory = BootChecks.newFactory(bank);
      factory.setJtaDataSource(bank);
      factory.afterPropertiesSet();
      return factory.getObject();
    }
  }

  @Test
  void managersWork() {
    checkManagers(BootChecks.FactoryOfBank.class);
  }

  @Test
  void managersWorkWithAnInitializedFactory() {
    checkManagers(InitializedFactory.class);
  }

  private void checkManagers(Class<?> beans) {
    new BootChecks().runner.withUserConfiguration(beans).run(context -> {
      application = context;
      jta = context.getBean(GavelJta.class);
      gavel = context.getBean(PlatformTransactionManager.class);
      bank = new JdbcTemplate(context.getBean("bank_b", DataSource.class));
      var factory = context.getBean(EntityManagerFactory.class);
      var jdbc = new JdbcTransactionManager(bank.getDataSource());
      var jpa = new JpaTransactionManager(factory);
      checkManager(jdbc, this::insertRow);
      checkManager(new JtaTransactionManager(jta, jta), this::insertRow);
      checkManager(jpa, this::insertRow);
      checkManager(jpa, () ->
          SharedEntityManagerCreator.createSharedEntityManager(factory).persist(newRow()));
      assertEquals("/b", runAround(false, () ->
          run(jpa, REQUIRED, true, () -> run(jpa, REQUIRES_NEW, true, this::insertRow))));
      assertEquals("/", runAround(false, () -> {
        run(jpa, REQUIRED, true, () -> {});
        run(gavel, REQUIRES_NEW, true, () -> {});
        run(jdbc, REQUIRED, true, this::insertRow);
      }));
      SpringChecks.expectAdvice("use gavel's transaction manager",
          () -> runAround(true, () -> run(jdbc, NESTED, true, this::insertRow)));
      checkSuspension(jdbc, REQUIRES_NEW);
      checkSuspension(jdbc, NOT_SUPPORTED);
      assertEquals("ab/b", runAround(true, () -> run(jpa, NESTED, true, this::insertRow)));
      assertThrows(UnexpectedRollbackException.class,
          () -> runAround(true, () -> run(jpa, NESTED, false, this::insertRow)));
      assertEquals("/", runAround(false, () -> {
        var session = EntityManagerFactoryUtils.getTransactionalEntityManager(factory);
        session.persist(newRow());
        run(jdbc, NOT_SUPPORTED, true, session::flush);
      }));
      assertEquals(Map.of(), TransactionSynchronizationManager.getResourceMap());
    });
  }

  /** Only the manager's own database leaves the transaction. */
  private void checkSuspension(PlatformTransactionManager other, Propagation propagation) {
    Runnable both = () -> BootChecks.writeBoth(application, entry + "-inner");
    assertEquals("/b", runAround(false, () -> run(other, propagation, true, both)));
    assertEquals("ab/ab", runAround(true, () -> run(other, propagation, true, both)));
    SpringChecks.expectAdvice("use gavel's transaction manager", () -> runAround(true,
        () -> run(other, propagation, true, () -> run(gavel, REQUIRED, true, both))));
  }

  private Shop.Entry newRow() {
    Shop.Entry row = new Shop.Entry();
    row.transfer = entry + "-inner";
    return row;
  }

  private void insertRow() {
    bank.update("INSERT INTO ledger VALUES (?)", entry + "-inner");
  }

  private void checkManager(PlatformTransactionManager other, Runnable work) {
    String name = other.getClass().getName();
    assertEquals("/b", runAround(false, () -> run(other, REQUIRES_NEW, true, work)), name);
    assertEquals("ab/b", runAround(true, () -> run(other, REQUIRES_NEW, true, work)), name);
    assertEquals("ab/", runAround(true, () -> run(other, REQUIRES_NEW, false, work)), name);
    assertEquals("ab/b", runAround(true, () -> run(other, REQUIRED, true, work)), name);
    assertEquals("/", runAround(false, () -> run(other, REQUIRED, true, work)), name);
    assertThrows(UnexpectedRollbackException.class,
        () -> runAround(true, () -> run(other, REQUIRED, false, work)), name);
  }

  /** Writes before and after the inner work, and returns the banks of the outer and inner rows. */
  private String runAround(boolean isCommit, Runnable inner) {
    run(gavel, REQUIRED, isCommit, () -> {
      BootChecks.writeBoth(application, entry);
      inner.run();
      BootChecks.writeBoth(application, entry + "-after");
    });
    String outer = takeRows(entry);
    assertEquals(outer, takeRows(entry + "-after"));
    return outer + "/" + takeRows(entry + "-inner");
  }

  /** Is like {@link #where}, without the cost of new connections. */
  private String takeRows(String row) {
    String delete = "DELETE FROM ledger WHERE transfer = ?";
    JdbcTemplate first = new JdbcTemplate(application.getBean("bank_a", DataSource.class));
    return "a".repeat(first.update(delete, row)) + "b".repeat(bank.update(delete, row));
  }

  private static void run(PlatformTransactionManager manager, Propagation propagation,
      boolean isCommit, Runnable work) {
    TransactionTemplate template = new TransactionTemplate(manager);
    template.setPropagationBehavior(propagation.value());
    template.executeWithoutResult(status -> {
      work.run();
      if (!isCommit) {
        status.setRollbackOnly();
      }
    });
  }
}
