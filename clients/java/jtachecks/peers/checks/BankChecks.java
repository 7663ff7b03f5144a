package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import bank.Bank;
import bank.Entry;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.UserTransaction;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.core.NestedRuntimeException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

/** The tests of one application. The class path and the profile choose Atomikos or gavel. */
final class BankChecks extends Checks {
  private final ApplicationContext context = SpringApplication.run(Bank.class);
  private final Bank bank = context.getBean(Bank.class);
  private final JdbcTemplate b = new JdbcTemplate(context.getBean("bank_b", DataSource.class));

  private void bookAndFail(String transfer, Runnable work) {
    assertThrows(ArithmeticException.class, () -> bank.book(transfer, () -> {
      work.run();
      throw new ArithmeticException();
    }));
  }

  private void expectRollback() throws SQLException {
    assertEquals("", where(entry));
    assertFalse(bank.isConfirmed(entry));
  }

  @Test
  void bothBanksCommit() throws SQLException {
    bank.book(entry, () -> assertFalse(bank.isConfirmed(entry)));
    assertEquals("ab", where(entry));
    assertTrue(bank.isConfirmed(entry));
  }

  @Test
  void flushedChangesRollBack() throws SQLException {
    bookAndFail(entry, bank::flush);
    expectRollback();
  }

  @Test
  void failedFlushRollsBack() throws SQLException {
    NestedRuntimeException error = assertThrows(NestedRuntimeException.class,
        () -> bank.book(entry, () -> b.update("INSERT INTO ledger VALUES (?)", entry)));
    assertEquals("23505", ((SQLException) error.getRootCause()).getSQLState());
    expectRollback();
  }

  @Test
  void failedPrepareRollsBack() throws SQLException {
    b.update("INSERT INTO acct VALUES (?, 0)", entry);
    assertThrows(UnexpectedRollbackException.class,
        () -> bank.book(entry, () -> b.update("UPDATE acct SET bal = 200000 WHERE id = ?", entry)));
    expectRollback();
  }

  @Test
  void failedParticipantRollsBack() throws SQLException {
    assertThrows(UnexpectedRollbackException.class,
        () -> bank.book(entry, () -> bookAndFail(entry + 1, () -> {})));
    expectRollback();
  }

  @Test
  void suspendedTransactionStaysSeparate() throws SQLException {
    bookAndFail(entry, () -> {
      bank.flush();
      bank.bookSeparately(entry + 1);
      bank.runOutside(() -> assertThrows(IllegalTransactionStateException.class, bank::flush));
    });
    expectRollback();
    assertEquals("ab", where(entry + 1));
  }

  /** A JpaTransactionManager finds no transaction to suspend under any JTA manager. */
  @Test
  void onlyTheJtaManagerSuspendsForNotSupported() throws SQLException {
    var local = new TransactionTemplate(
        new JpaTransactionManager(context.getBean("second", EntityManagerFactory.class)));
    local.setPropagationBehavior(TransactionTemplate.PROPAGATION_NOT_SUPPORTED);
    bookAndFail(entry, () -> {
      local.executeWithoutResult(status -> b.update("INSERT INTO ledger VALUES (?)", entry + 1));
      bank.runOutside(() -> b.update("INSERT INTO ledger VALUES (?)", entry + 2));
    });
    expectRollback();
    assertEquals("/b", where(entry + 1) + "/" + where(entry + 2));
  }

  @Test
  void jdbcSeesFlushedEntities() throws SQLException {
    bank.book(entry, () -> {
      bank.flush();
      assertEquals(1, b.update("DELETE FROM ledger WHERE transfer = ?", entry));
    });
    assertEquals("a", where(entry));
  }

  @Test
  void ownEntityManagerCommits() throws SQLException {
    bank.book(entry, () -> {
      try (EntityManager own = context.getBean(EntityManagerFactory.class).createEntityManager()) {
        own.persist(new Entry(entry + 1));
      }
    });
    assertEquals("ab/a", where(entry) + "/" + where(entry + 1));
  }

  /**
   * Atomikos shares the setting, and a resource-local factory does not. gavel replaces both, so it
   * follows the rule that cannot show a tenant another tenant's rows.
   */
  @Test
  void onlyGavelEndsTheSettingsOfAnOwnTransaction() {
    boolean isAtomikos = context.containsBean("atomikosManager");
    bookAndFail(entry, () -> {
      try (EntityManager own = context.getBean("second", EntityManagerFactory.class)
          .createEntityManager()) {
        own.getTransaction().begin();
        own.createNativeQuery("SELECT set_config('app.tenant', '2', true)").getSingleResult();
        own.getTransaction().commit();
      }
      assertEquals(isAtomikos ? "2" : "", b.queryForObject("SHOW app.tenant", String.class));
    });
  }

  @Test
  void userTransactionEnclosesMethods() throws Exception {
    UserTransaction user = context.getBean(UserTransaction.class);
    user.begin();
    bank.book(entry, bank::flush);
    user.rollback();
    assertEquals("", where(entry));
    user.begin();
    bank.book(entry, () -> {});
    user.commit();
    assertEquals("ab", where(entry));
  }
}
