package checks;

import static checks.SpringChecks.expectAdvice;
import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.EntityManager;
import jakarta.transaction.UserTransaction;
import java.sql.SQLException;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import shop.Shop;

/** With resource-local factories, a write is right or refused. */
final class ResourceLocalChecks extends ShopChecks {
  private static final String CURE = "set gavel.jta=true";

  ResourceLocalChecks() {
    super(false);
  }

  @Test
  void sharedSessionCommitsWithItsAudit() throws SQLException {
    bill(shared::persist);
    expectBills(1);
  }

  @Test
  void ownSessionsAreRefused() throws SQLException {
    for (Consumer<Object> store : ownSessions()) {
      expectAdvice(CURE, () -> bill(store));
      expectBills(0);
    }
  }

  @Test
  void unwrittenAuditIsRefused() throws SQLException {
    try (EntityManager own = factory.createEntityManager()) {
      expectAdvice(CURE, () -> bill(entity -> {
        own.getTransaction().begin();
        own.persist(entity);
        own.flush();
      }));
    }
    expectBills(0);
  }

  @Test
  void ownSessionMayOnlyRead() {
    Long id = bill(shared::persist).id;
    Consumer<String> rename = account -> template.executeWithoutResult(status -> {
      try (EntityManager own = factory.createEntityManager()) {
        own.createQuery("FROM invoice WHERE id = " + id, Shop.Invoice.class)
            .getSingleResult().account = account;
      }
    });
    rename.accept(entry);
    expectAdvice(CURE, () -> rename.accept("changed"));
  }

  @Test
  void userTransactionIsRefused() throws Exception {
    UserTransaction user = context.getBean(UserTransaction.class);
    user.begin();
    bill(shared::persist);
    expectAdvice(CURE, user::commit);
    expectBills(0);
  }

  @Test
  void shardMustBeChosenBeforeTheTransaction() throws SQLException {
    expectAdvice(CURE, () -> template.executeWithoutResult(status -> storeAt("b")));
    assertEquals("", where(entry));
    Shop.Shards.KEY.set("b");
    template.executeWithoutResult(status -> storeAt("b"));
    assertEquals("b", where(entry));
  }
}
