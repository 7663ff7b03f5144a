package overhead;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Map;
import java.util.Scanner;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Runs JPA transactions at one database. The argument is "own" for JpaTransactionManager,
 * "narayana" or "gavel". Each input line names a workload. The answer is the CPU time of one
 * transaction in microseconds, in the threads of the application and in its backend.
 */
@EnableAutoConfiguration
public class Worker {
  private static final int RUNS = 200;
  private static final int WARM_UP_RUNS = 10_000;

  /** The row that each transaction loads. */
  @Entity(name = "acct")
  public static class Account {
    @Id int id;
    long bal;
  }

  static String readJdbcUrl(String variable) {
    URI url = URI.create(System.getenv(variable));
    return "jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath() + "?user="
        + url.getRawUserInfo().replace(":", "&password=");
  }

  private static String[] listProperties(String manager) {
    return switch (manager) {
      case "own" -> new String[] {"spring.datasource.url=" + readJdbcUrl("BANK_A"),
        "spring.datasource.hikari.maximum-pool-size=1"};
      case "narayana" -> new String[] {"spring.main.sources=overhead.Narayana"};
      case "gavel" -> new String[] {"gavel.databases.a.url=" + readJdbcUrl("BANK_A"),
        "gavel.databases.a.hikari.maximum-pool-size=1", "gavel.databases.a.primary=true",
        "gavel.databases.b.url=" + readJdbcUrl("BANK_B")};
      default -> throw new IllegalArgumentException("unknown manager " + manager);
    };
  }

  private static ConfigurableApplicationContext startApplication(String manager) {
    return new SpringApplicationBuilder(Worker.class).properties(listProperties(manager))
        .properties("spring.flyway.enabled=false", "spring.main.banner-mode=off",
            "spring.jpa.properties.hibernate.cache.use_second_level_cache=false",
            "logging.level.root=off").run();
  }

  /** The application's time leaves out the threads of the compiler and the garbage collector. */
  private static long[] readCpuNanos(int backend) throws IOException {
    ThreadMXBean threads = ManagementFactory.getThreadMXBean();
    String stat = Files.readString(Path.of("/proc/" + backend + "/schedstat"));
    return new long[] {
      Arrays.stream(threads.getAllThreadIds()).map(threads::getThreadCpuTime).sum(),
      Long.parseLong(stat.split(" ")[0])};
  }

  public static void main(String[] args) throws IOException {
    try (var context = startApplication(args[0])) {
      var entities = SharedEntityManagerCreator
          .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
      var writer = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
      var reader = new TransactionTemplate(writer.getTransactionManager());
      reader.setReadOnly(true); // Spring Data does so for its queries.
      Map<String, Runnable> workloads = Map.of(
          "write", () -> writer.execute(status -> entities.find(Account.class, 1).bal++),
          "read", () -> reader.execute(status -> entities.find(Account.class, 1)));
      int backend = context.getBean(JdbcTemplate.class)
          .queryForObject("SELECT pg_backend_pid()", Integer.class);
      for (int i = 0; i < WARM_UP_RUNS; i++) {
        workloads.values().forEach(Runnable::run);
      }
      for (Scanner lines = new Scanner(System.in); lines.hasNext(); ) {
        Runnable workload = workloads.get(lines.next());
        long[] before = readCpuNanos(backend);
        for (int i = 0; i < RUNS; i++) {
          workload.run();
        }
        long[] after = readCpuNanos(backend);
        System.out.println(
            (after[0] - before[0]) / 1e3 / RUNS + " " + (after[1] - before[1]) / 1e3 / RUNS);
      }
    }
  }
}
