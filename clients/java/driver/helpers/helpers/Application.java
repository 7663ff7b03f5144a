package helpers;

import com.fasterxml.jackson.databind.JsonNode;
import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import java.net.URI;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** An application of Spring Boot with the starter, or the plain pools of the control. */
final class Application {
  private static final int POOL_SIZE = 8;

  /** It is null in the control. */
  private final ApplicationContext context;
  private final Map<String, String> urls = new HashMap<>();
  private final Map<String, DataSource> pools = new HashMap<>();
  private final Map<List<String>, Bank> banks = new ConcurrentHashMap<>();

  Application(JsonNode program) {
    program.path("databases").properties()
        .forEach(entry -> urls.put(entry.getKey(), toJdbcUrl(entry.getValue().asText())));
    context = program.path("control").asBoolean() ? null : start(program);
    urls.forEach((name, url) ->
        pools.put(name, context == null ? newPool(url) : context.getBean(name, DataSource.class)));
  }

  private static String toJdbcUrl(String url) {
    URI uri = URI.create(url);
    return (uri.getScheme().equals("mysql") ? "jdbc:mariadb://" : "jdbc:postgresql://")
        + uri.getHost() + ":" + uri.getPort() + uri.getPath()
        + "?user=" + uri.getUserInfo().replace(":", "&password=");
  }

  private static DataSource newPool(String url) {
    HikariDataSource pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMinimumIdle(0);
    pool.setMaximumPoolSize(POOL_SIZE);
    return pool;
  }

  private ApplicationContext start(JsonNode program) {
    List<String> coordinators = new ArrayList<>();
    program.path("coordinators").forEach(url -> coordinators.add(url.asText()));
    Map<String, Object> properties = new HashMap<>(Map.of(
        "gavel.address", String.join(",", coordinators), "spring.main.banner-mode", "off",
        "spring.main.web-application-type", "none", "logging.level.root", "error"));
    urls.forEach((name, url) -> {
      properties.put("gavel.databases." + name + ".url", url);
      properties.put("gavel.databases." + name + ".hikari.minimum-idle", 0);
      properties.put("gavel.databases." + name + ".hikari.maximum-pool-size", POOL_SIZE);
    });
    SpringApplication application = new SpringApplication(GavelAutoConfiguration.class);
    application.setDefaultProperties(properties);
    return application.run();
  }

  Bank findBank(String library, String name) {
    DataSource pool = pools.get(name);
    return banks.computeIfAbsent(List.of(library, name), unused -> switch (library) {
      case "jdbc" -> new JdbcBank(new TenantDataSource(pool));
      case "jdbc-tenant-pool" -> new JdbcBank(context == null
          ? new TenantDataSource(pool)
          : context.getBean(GavelJta.class)
              .dataSource(name, new TenantDataSource(newPool(urls.get(name)))));
      case "jdbi" -> new JdbiBank(pool);
      case "jooq" -> new JooqBank(pool, urls.get(name));
      case "hibernate" -> new HibernateBank(pool, context != null);
      default -> throw new IllegalArgumentException("unknown library " + library);
    });
  }

  void runTransaction(int timeoutMillis, Runnable work) {
    if (context == null) {
      work.run();
      return;
    }
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    template.setTimeout(timeoutMillis / 1000);
    template.executeWithoutResult(status -> work.run());
  }

  /** Returns a task that does work in the current thread's transaction. */
  Callable<Object> shareTransaction(Runnable work) {
    GavelJta jta = context.getBean(GavelJta.class);
    var transaction = jta.getTransaction();
    return () -> {
      jta.resume(transaction);
      try {
        work.run();
      } finally {
        jta.suspend();
      }
      return null;
    };
  }
}
