package driver;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelFilter;
import io.github.gaveltx.spring.GavelInterceptor;
import io.github.gaveltx.spring.GavelOutbox;
import io.github.gaveltx.spring.GavelTransactionManager;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.DefaultTransactionAttribute;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.client.RestClient;

/** An application of Spring Boot with the starter. */
public abstract class SpringLibrary implements Library {
  /** The annotations that programs need. */
  public static class Service {
    @Transactional
    public void plain(Runnable work) {
      work.run();
    }

    @Transactional(isolation = Isolation.REPEATABLE_READ)
    public void repeatable(Runnable work) {
      work.run();
    }

    @Transactional(isolation = Isolation.SERIALIZABLE)
    public void serializable(Runnable work) {
      work.run();
    }

    @Transactional(label = "gavel.global-isolation=read-committed")
    public void isolated(Runnable work) {
      work.run();
    }

    @Transactional(propagation = Propagation.NESTED)
    public void nested(Runnable work) {
      work.run();
    }
  }

  protected final ConfigurableApplicationContext context;
  protected final Map<String, DataSource> banks = new TreeMap<>();
  private final Service service;
  private final RestClient rest;

  protected SpringLibrary(Settings settings, Class<?> configuration, Map<String, String> more) {
    Map<String, Object> properties = new HashMap<>(more);
    properties.put("gavel.address", String.join(",", settings.coordinators()));
    properties.put("gavel.patience", settings.patience().toMillis() + "ms");
    properties.put("gavel.connect-timeout", settings.connectTimeout().toMillis() + "ms");
    properties.put("gavel.global-isolation", settings.globalIsolation().replace(' ', '-'));
    if (!settings.plainCommit()) {
      properties.put("gavel.plain-commit", "false");
    }
    properties.put("gavel.databases.bank_a.primary", "true");
    for (String bank : Settings.BANKS) {
      properties.put("gavel.databases." + bank + ".url", settings.jdbcUrl(bank));
      properties.put("gavel.databases." + bank + ".hikari.minimum-idle", "0");
    }
    properties.put("spring.transaction.default-timeout", "600");
    properties.put("spring.flyway.enabled", "false");
    properties.put("spring.main.banner-mode", "off");
    properties.put("logging.level.root", "error");
    SpringApplication application = new SpringApplication(configuration, Service.class);
    if (settings.isService()) {
      application.addPrimarySources(List.of(GavelFilter.class, Handler.class));
      properties.putAll(Map.of("server.address", "127.0.0.1", "server.port", "0",
          "server.shutdown", "immediate", "spring.mvc.servlet.load-on-startup", "1",
          "logging.level.org.apache.catalina", "off"));
    } else {
      properties.put("spring.main.web-application-type", "none");
    }
    application.setDefaultProperties(properties);
    application.addInitializers((ConfigurableApplicationContext c) ->
        c.getBeanFactory().registerSingleton("settings", settings));
    context = application.run();
    // No setting gives a deferred timeout another length, and 30 s would end the waits of tests.
    new DirectFieldAccessor(context.getBean(GavelTransactionManager.class))
        .setPropertyValue("workflow.defersTimeout", true);
    Settings.BANKS.forEach(bank -> banks.put(bank, context.getBean(bank, DataSource.class)));
    service = context.getBean(Service.class);
    rest = !settings.isService() ? null : RestClient.builder()
        .requestInterceptor(new GavelInterceptor(context.getBean(GavelJta.class))).build();
  }

  protected static String versionOf(Class<?> type) {
    return JdbcLibrary.versionOf(type);
  }

  protected abstract Work work();

  /** Does what a variant's name says, within a transaction. */
  protected abstract void misuse(String variant) throws Exception;

  @Override
  public void transaction(Step step, Body body) {
    Runnable block = () -> TemplateWork.run(work -> {
      if (!step.text("variant").isEmpty()) {
        misuse(step.text("variant"));
      }
      body.run(work);
    }, work());
    long seconds = step.millis("timeout_ms").toSeconds();
    Gavel.retry(step.number("retries"), () -> {
      if (!step.text("key").isEmpty()) {
        var options = Options.over().withIdempotencyKey(step.text("key"))
            .withTimeout(step.millis("timeout_ms"));
        context.getBean(GavelTransactionManager.class).execute(options, status -> {
          block.run();
          return null;
        });
      } else if (!step.text("global_isolation").isEmpty()) {
        runWithLabel(step, block);
      } else if (step.text("isolation").equals("serializable")) {
        service.serializable(block);
      } else if (step.text("isolation").equals("repeatable read")) {
        service.repeatable(block);
      } else if (seconds == 600) {
        service.plain(block);
      } else {
        TransactionTemplate template =
            new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
        template.setTimeout((int) seconds);
        template.executeWithoutResult(status -> block.run());
      }
      return null;
    });
  }

  /** Uses the annotation where it fits, and otherwise an attribute such as an annotation makes. */
  private void runWithLabel(Step step, Runnable block) {
    String level = step.text("global_isolation");
    int seconds = (int) step.millis("timeout_ms").toSeconds();
    if (level.equals("read committed") && seconds == 600 && step.text("isolation").isEmpty()) {
      service.isolated(block);
      return;
    }
    DefaultTransactionAttribute attribute = new DefaultTransactionAttribute();
    attribute.setLabels(List.of("gavel.global-isolation=" + level));
    attribute.setTimeout(seconds);
    if (!step.text("isolation").isEmpty()) {
      attribute.setIsolationLevel(step.isolation());
    }
    PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);
    TransactionStatus status = manager.getTransaction(attribute);
    try {
      block.run();
    } catch (RuntimeException e) {
      manager.rollback(status);
      throw e;
    }
    manager.commit(status);
  }

  /** An entity manager factory in JTA mode has no local transactions, so this uses JDBC. */
  @Override
  public void local(String at, Body body) {
    new TransactionTemplate(new JdbcTransactionManager(banks.get(at)))
        .execute(status -> TemplateWork.run(body, new StarterWork()));
  }

  @Override
  public void locked(Step step, Locked body) throws Exception {
    JdbcLibrary.locked(context.getBean(Gavel.class), step, body);
  }

  @Override
  public void request(String url, String payload) {
    rest.post().uri(url).body(payload).retrieve().body(byte[].class);
  }

  @Override
  public String serve() {
    context.getBean(Handler.class).library = this;
    return "http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port") + "/";
  }

  @Override
  public boolean isRetryable(Throwable error) {
    return Gavel.isRetryable(error);
  }

  /** JdbcTemplate with what the starter adds. */
  protected class StarterWork extends TemplateWork {
    public StarterWork() {
      super(banks);
    }

    @Override
    public void nested(String at, Body body) {
      service.nested(() -> run(body, this));
    }

    @Override
    public void publish(Step step) {
      context.getBean(GavelOutbox.class).publish(step.at(), JdbcLibrary.message(step));
    }
  }
}
