package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.jta.GavelJta;
import jakarta.persistence.EntityManager;
import jakarta.transaction.RollbackException;
import jakarta.transaction.Status;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;

/** Every session commits with the transaction. */
final class JtaModeChecks extends ShopChecks {
  private final GavelJta jta = context.getBean(GavelJta.class);

  @Test
  void everySessionFollowsTheOutcome() throws SQLException {
    List<Consumer<Object>> all = new ArrayList<>(ownSessions());
    all.add(shared::persist);
    all.add(entity -> factory.unwrap(SessionFactory.class).getCurrentSession().persist(entity));
    for (Consumer<Object> store : all) {
      bill(store);
      expectBills(1);
      assertThrows(UnexpectedRollbackException.class,
          () -> bill(store.andThen(entity -> jta.setRollbackOnly())));
      expectBills(0);
    }
  }

  @Test
  void actuatorReportsTheCoordinator() {
    BootChecks.awaitHealthy(context);
  }

  @Test
  void connectionOfDoWorkStaysUsable() throws SQLException {
    bill(entity -> {
      Connection kept = shared.unwrap(Session.class).doReturningWork(connection -> connection);
      new JdbcTemplate(new SingleConnectionDataSource(kept, true))
          .update("INSERT INTO ledger VALUES (?)", entry);
    });
    assertEquals("ab", where(entry));
  }

  @Test
  void tableGeneratorWorks() {
    Shop.Ticket ticket = new Shop.Ticket();
    template.executeWithoutResult(status -> shared.persist(ticket));
    assertNotNull(shared.find(Shop.Ticket.class, ticket.id));
  }

  @Test
  void eachRowReachesItsShard() throws SQLException {
    template.executeWithoutResult(status -> storeAt("b"));
    assertEquals("b", where(entry));
    template.executeWithoutResult(status -> List.of("a", "b").forEach(this::storeAt));
    assertEquals("ab", where(entry));
  }

  @Test
  void sessionOfTheViewJoinsWithoutACall() {
    Long id = bill(shared::persist).id;
    try (EntityManager view = factory.createEntityManager()) {
      TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(view));
      Shop.Invoice loaded = shared.find(Shop.Invoice.class, id);
      template.execute(status -> loaded.account = "changed");
    } finally {
      TransactionSynchronizationManager.unbindResource(factory);
    }
    assertEquals("changed", shared.find(Shop.Invoice.class, id).account);
  }

  @Test
  void hooksWaitForTheUserTransaction() throws Exception {
    List<String> seen = new ArrayList<>();
    Consumer<Object> listen = entity -> TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            seen.add("in " + jta.getTransaction());
          }
        });
    jta.begin();
    bill(listen.andThen(shared::persist));
    jta.rollback();
    jta.begin();
    bill(listen.andThen(shared::persist));
    jta.commit();
    assertEquals(List.of("in null"), seen);
    expectBills(1);
  }

  @Test
  void forgottenUserTransactionRefusesLaterMethods() throws Exception {
    jta.bind(context.getBean(Gavel.class).begin(Options.over().withTimeout(Duration.ofMillis(1))));
    try {
      while (jta.getStatus() == Status.STATUS_ACTIVE) {
        Thread.onSpinWait();
      }
      Shop.Entry row = new Shop.Entry();
      row.transfer = entry;
      SpringChecks.expectAdvice("end every UserTransaction",
          () -> template.executeWithoutResult(status -> shared.persist(row)));
    } finally {
      jta.rollback();
    }
  }

  @Test
  void jtaCannotCommitForSpring() throws SQLException {
    assertThrows(UnexpectedRollbackException.class,
        () -> bill(entity -> assertThrows(RollbackException.class, jta::commit)));
    expectBills(0);
  }

  @Test
  void springsOwnJtaManagerWorks() throws SQLException {
    new TransactionTemplate(new JtaTransactionManager(jta, jta))
        .execute(status -> bill(shared::persist));
    expectBills(1);
  }
}
