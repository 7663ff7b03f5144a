package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.List;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.ExtendedEntityManagerCreator;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Shop;

/** Runs the shop, with invoices at bank_a. */
abstract class ShopChecks extends Checks {
  final ApplicationContext context;
  final EntityManagerFactory factory;
  final EntityManager shared;
  final TransactionTemplate template;

  ShopChecks() {
    context = SpringApplication.run(Shop.class,
        // An update would skip a sequence that exists in another schema.
        "--spring.jpa.hibernate.ddl-auto=create",
        "--spring.jpa.properties.hibernate.default_schema=${SCHEMA}",
        "--spring.jpa.properties.hibernate.jdbc.batch_size=25");
    factory = context.getBean(EntityManagerFactory.class);
    shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
  }

  /** Returns ways to store an entity without the shared EntityManager. */
  final List<Consumer<Object>> ownSessions() {
    return List.of(
        ExtendedEntityManagerCreator.createContainerManagedEntityManager(factory)::persist,
        entity -> factory.createEntityManager().persist(entity),
        entity -> {
          try (EntityManager own = factory.createEntityManager()) {
            own.merge(entity);
          }
        });
  }

  /** Stores an invoice, and writes at bank_b in the same transaction. */
  final Shop.Invoice bill(Consumer<Object> store) {
    Shop.Invoice invoice = new Shop.Invoice();
    invoice.account = entry;
    template.executeWithoutResult(status -> {
      new JdbcTemplate(context.getBean("bank_b", DataSource.class))
          .update("INSERT INTO ledger VALUES (?)", entry);
      store.accept(invoice);
    });
    return invoice;
  }

  /** Checks the invoices, their audit rows and the entry at bank_b, and removes them. */
  final void expectBills(int count) throws SQLException {
    JdbcTemplate a = context.getBean(JdbcTemplate.class);
    String delete = "DELETE FROM " + System.getenv("SCHEMA") + ".%s WHERE account = ?";
    assertEquals(List.of(count, count, count), List.of(a.update(delete.formatted("invoice"), entry),
        a.update(delete.formatted("invoice_aud"), entry), where(entry).length()));
  }

  final void storeAt(String shard) {
    EntityManager sharded = SharedEntityManagerCreator.createSharedEntityManager(
        context.getBean("sharded", EntityManagerFactory.class));
    Shop.Entry row = new Shop.Entry();
    row.transfer = entry;
    Shop.Shards.KEY.set(shard);
    try {
      sharded.persist(row);
      sharded.flush();
      sharded.clear();
    } finally {
      Shop.Shards.KEY.remove();
    }
  }
}
