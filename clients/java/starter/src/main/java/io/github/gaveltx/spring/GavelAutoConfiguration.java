package io.github.gaveltx.spring;

import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.Options;
import io.github.gaveltx.jta.GavelJta;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Optional;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Primary;
import org.springframework.core.env.Environment;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.util.StringUtils;
import org.springframework.util.function.SingletonSupplier;

/** Declares the pools, the client, the transaction manager and the outbox. */
@AutoConfiguration(beforeName = {
  "org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration",
  "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
  // The same in Boot 4.
  "org.springframework.boot.jdbc.autoconfigure.DataSourceAutoConfiguration",
  "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration",
})
@ConditionalOnBooleanProperty(name = "gavel.enabled", matchIfMissing = true)
@Import({PoolRegistrar.class, OutcomeMetrics.class, WebErrors.class})
public final class GavelAutoConfiguration {
  private static final String TIMEOUT = "spring.transaction.default-timeout";
  private static final int MAX_TOKEN_FILE_SIZE = 16 << 20;

  GavelAutoConfiguration() {}

  /** A parameter would cause a lookup by type, which can create pools too early. */
  @Bean
  static DataSources gavelDataSources() {
    return new DataSources();
  }

  @Bean
  @ConditionalOnMissingBean
  Gavel gavel(Environment environment) {
    GavelProperties properties = new Settings(environment).properties;
    Gavel.Builder builder =
        Gavel.configure().plainCommit(properties.plainCommit()).testMode(properties.testMode());
    if (!properties.address().isEmpty()) {
      builder.address(properties.address().toArray(String[]::new));
    }
    Optional.ofNullable(properties.tls()).filter(tls -> !tls.isEmpty()).map(Path::of)
        .ifPresent(builder::tls);
    Optional.ofNullable(properties.token()).ifPresent(builder::token);
    if (StringUtils.hasLength(properties.tokenFile())) {
      Path file = Path.of(properties.tokenFile());
      readToken(file); // A wrong path must not wait for the first transaction.
      builder.tokenSupplier(() -> readToken(file));
    }
    Optional.ofNullable(properties.connectTimeout()).ifPresent(builder::connectTimeout);
    Optional.ofNullable(properties.patience()).ifPresent(builder::patience);
    return builder.globalLevel(readGlobalLevel(environment)).build();
  }

  private static String readToken(Path file) {
    try {
      if (Files.size(file) > MAX_TOKEN_FILE_SIZE) {
        throw new IOException(file + " must be at most " + MAX_TOKEN_FILE_SIZE + " bytes");
      }
      return Files.readString(file);
    } catch (IOException e) {
      throw new UncheckedIOException("gavel.token-file cannot be read: " + e, e);
    }
  }

  private static GlobalLevel readGlobalLevel(Environment environment) {
    String level = new Settings(environment).properties.globalIsolation();
    return level == null ? GlobalLevel.DEFAULT : GlobalLevel.parse(level);
  }

  private static ExtendedOptions readDefaults(Environment environment) {
    Duration timeout = DurationStyle.detectAndParse(
        environment.getProperty(TIMEOUT, "30"), ChronoUnit.SECONDS);
    // The level also holds if the application has its own bean of Gavel.
    return Options.over().withTimeout(timeout).withGlobalLevel(readGlobalLevel(environment));
  }

  /** The pools need this bean, and the application's own Gavel bean may need a pool. */
  @Bean
  static GavelJta gavelJta(ObjectProvider<Gavel> gavel, Environment environment) {
    return new GavelJta(SingletonSupplier.of(() -> gavel.getObject()), readDefaults(environment));
  }

  /**
   * Spring Data looks for this name. The bean does not back off for another manager, because the
   * databases would then commit separately without any error.
   */
  @Bean
  @Primary
  GavelTransactionManager transactionManager(Gavel gavel, GavelJta jta, Environment environment,
      DataSources dataSources, ObjectProvider<Sessions.Provider> orm,
      ObjectProvider<TransactionExecutionListener> listeners) {
    // A UserTransaction keeps its timeout, because the application can forget to end it.
    boolean defersTimeout = !environment.containsProperty(TIMEOUT);
    Workflow workflow = new Workflow(gavel, jta, orm.getIfAvailable(() -> () -> Sessions.NONE),
        readDefaults(environment), dataSources, defersTimeout);
    listeners.orderedStream().forEach(workflow::addListener);
    return new GavelTransactionManager(workflow, dataSources.boundConnections);
  }

  @Bean
  GavelOutbox gavelOutbox(GavelJta jta, DataSources dataSources) {
    return new GavelOutbox(jta, dataSources);
  }

  @Bean
  @Conditional(HealthIndicatorFactory.IsEnabled.class)
  @ConditionalOnMissingBean(name = "gavelHealthIndicator")
  static HealthIndicatorFactory gavelHealthIndicator(ObjectProvider<Gavel> gavel) {
    return new HealthIndicatorFactory(gavel);
  }

  @Bean
  UnmanagedBeans gavelUnmanagedBeans(
      Environment environment, ConfigurableListableBeanFactory beans, DataSources dataSources) {
    return new UnmanagedBeans(new Settings(environment), beans, dataSources);
  }

  @Bean
  @ConditionalOnClass(name = {
    "jakarta.persistence.EntityManagerFactory", "org.springframework.orm.jpa.EntityManagerHolder",
  })
  static JpaFactories gavelJpaFactories(
      Environment environment, ConfigurableListableBeanFactory beans) {
    return new JpaFactories(new Settings(environment), beans);
  }
}
