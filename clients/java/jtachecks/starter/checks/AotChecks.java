package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import org.junit.jupiter.api.Test;
import org.springframework.aot.AotDetector;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import shop.Shop;

/** Runs the shop from the code that Spring's AOT step has generated. */
final class AotChecks extends Checks {
  @Test
  void generatedContextIsAtomic() throws SQLException {
    assertTrue(AotDetector.useGeneratedArtifacts());
    ApplicationContext context = new SpringApplicationBuilder(Shop.class).main(Shop.class).run();
    BootChecks.awaitHealthy(context);
    BootChecks.template(context).executeWithoutResult(status -> {
      BootChecks.writeBoth(context, entry);
      status.setRollbackOnly();
    });
    assertEquals("", where(entry));
    BootChecks.template(context).executeWithoutResult(status -> {
      BootChecks.writeBoth(context, entry);
      Shop.Entry row = new Shop.Entry();
      row.transfer = entry + 1;
      context.getBean(EntityManagerFactory.class).createEntityManager().persist(row);
    });
    assertEquals("ab/a", where(entry) + "/" + where(entry + 1));
  }
}
