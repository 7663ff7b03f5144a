package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelAutoConfiguration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.env.YamlPropertySourceLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.test.util.ReflectionTestUtils;

/** Each setting of the starter. */
final class SettingsChecks extends Checks {
  private static final String PREFIX = "gavel.databases";
  private static final ApplicationContextRunner EMPTY =
      new ApplicationContextRunner().withUserConfiguration(GavelAutoConfiguration.class);

  /** Declares bank_a. A setting with a leading dot belongs to the prefix. */
  private static ApplicationContextRunner configure(String... settings) {
    return EMPTY
        .withPropertyValues(PREFIX + ".bank_a.url=" + A, PREFIX + ".bank_a.hikari.minimum-idle=0")
        .withPropertyValues(Stream.of(settings)
            .map(setting -> setting.startsWith(".") ? PREFIX + setting : setting)
            .toArray(String[]::new));
  }

  private static Object readClient(ApplicationContext context, String field) {
    return ReflectionTestUtils.getField(context.getBean(Gavel.class), field);
  }

  @Test
  void plainCommitAndHealthAreOnByDefault() {
    configure().run(context -> {
      assertEquals(true, readClient(context, "plainCommit"));
      assertTrue(context.containsBean("gavelHealthIndicator"));
    });
    configure("gavel.plain-commit=false")
        .run(context -> assertEquals(false, readClient(context, "plainCommit")));
  }

  @Test
  void removedSettingNamesItsSuccessor() {
    Map.of("gavel.resources.bank_b.url", "move its entries to gavel.databases",
        "gavel.jta", "JTA mode", "gavel.strict-pools", "GavelJta.dataSource",
        "gavel.native-mysql", "gavel.plain-commit").forEach((key, advice) -> {
          BootChecks.expectRefusal(EMPTY.withPropertyValues(key + "=true"), advice);
          BootChecks.expectRefusal(configure(key + "=false"), advice);
          for (String dash : List.of("", "_")) {
            String variable = key.toUpperCase(Locale.ROOT).replace('.', '_').replace("-", dash);
            var variables =
                new SystemEnvironmentPropertySource("systemEnvironment", Map.of(variable, "false"));
            BootChecks.expectRefusal(configure().withInitializer(
                context -> context.getEnvironment().getPropertySources().addFirst(variables)),
                advice);
          }
        });
  }

  @Test
  void emptyListIsForOwnPools() throws Exception {
    var yaml = new YamlPropertySourceLoader()
        .load("yaml", new ByteArrayResource("gavel:\n  databases: []".getBytes())).get(0);
    ApplicationContextRunner application = EMPTY
        .withInitializer(context -> context.getEnvironment().getPropertySources().addLast(yaml));
    application.run(context -> assertTrue(context.containsBean("transactionManager")));
    application.withPropertyValues("gavel.databases.bank_a.url=" + A)
        .run(context -> assertTrue(context.containsBean("bank_a")));
    BootChecks.expectRefusal(EMPTY, "set it to []");
  }

  @Test
  void poolHasItsSettings() {
    configure(".bank_a.primary=true", ".bank_a.hikari.schema=" + System.getenv("SCHEMA"),
        ".unused.url=" + B, ".unused.username=clerk", ".unused.password=secret",
        ".bank_b.data-source=own", "gavel.independent=audit")
        .withBean("own", DataSource.class, () -> new DriverManagerDataSource(B))
        .withBean("audit", DataSource.class, () -> new DriverManagerDataSource(A))
        .run(context -> {
          var unused = context.getBean("unused", HikariDataSource.class);
          assertEquals("clerk secret", unused.getUsername() + " " + unused.getPassword());
          BootChecks.template(context).executeWithoutResult(status -> {
            assertEquals(System.getenv("SCHEMA"),
                new JdbcTemplate(context.getBean(DataSource.class))
                    .queryForObject("SELECT current_schema()", String.class));
            for (String bean : List.of("own", "audit")) {
              new JdbcTemplate(context.getBean(bean, DataSource.class))
                  .update("INSERT INTO ledger VALUES (?)", entry);
            }
            status.setRollbackOnly();
          });
          assertEquals("a", where(entry));
        });
  }

  @Test
  void variableOverridesTheSamePool() {
    for (String name : List.of("BANKA", "BANK_A")) {
      String variable = PREFIX.toUpperCase(Locale.ROOT).replace('.', '_') + "_" + name;
      var variables = new SystemEnvironmentPropertySource("systemEnvironment",
          Map.of(variable + "_PASSWORD", "secret", variable + "_HIKARI_SCHEMA", "shop"));
      configure(".bank_a.primary=true", ".bank_a.password=old")
          .withInitializer(
              context -> context.getEnvironment().getPropertySources().addFirst(variables))
          .run(context -> {
            assertEquals(
                List.of("bank_a"), List.of(context.getBeanNamesForType(DataSource.class)));
            var pool = context.getBean(HikariDataSource.class);
            assertEquals("secret shop", pool.getPassword() + " " + pool.getSchema());
          });
    }
  }

  @Test
  void clientHasItsSettings() {
    configure("gavel.connect-timeout=7s", "gavel.patience=8s", "gavel.test-mode=true",
        "gavel.global-isolation=strict").run(context -> assertEquals("[PT7S, PT8S, true, STRICT]",
            Stream.of("connectTimeout", "patience", "testMode", "globalIsolation")
                .map(field -> readClient(context, field)).toList().toString()));
    configure("gavel.enabled=false")
        .run(context -> assertFalse(context.containsBean("bank_a")));
    for (boolean isOn : List.of(true, false)) {
      configure("management.health.gavel.enabled=" + isOn)
          .run(context -> assertEquals(isOn, context.containsBean("gavelHealthIndicator")));
    }
  }

  @Test
  void wrongSettingStopsTheStart() {
    Map.of("gavel.address=no-scheme", "HOST:PORT", "gavel.tls=no-directory", "no-directory",
        "gavel.token=two\nlines", "token", "gavel.token-file=no-file", "no-file",
        "gavel.adress=x", "left unbound", ".bank_a.usrname=x", "left unbound",
        ".b.username=x", PREFIX + ".b must have either",
        "gavel.independent=bank_a", "only once in " + PREFIX).forEach(
            (setting, advice) -> BootChecks.expectRefusal(configure(setting), advice));
    BootChecks.expectRefusal(
        configure(".bank_a.primary=true", "spring.datasource.url=" + B),
        PREFIX + ".bank_a.primary would replace");
  }
}
