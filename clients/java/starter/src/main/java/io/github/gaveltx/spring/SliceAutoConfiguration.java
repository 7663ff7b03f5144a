package io.github.gaveltx.spring;

import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.jdbc.EmbeddedDatabaseConnection;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.ConfigurationCondition;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.ClassUtils;

/** Adds the starter to test slices such as {@code @DataJpaTest}. See META-INF/spring. */
@AutoConfiguration(before = GavelAutoConfiguration.class)
@Conditional(SliceAutoConfiguration.UsesResources.class)
@Import(GavelAutoConfiguration.class)
final class SliceAutoConfiguration {
  /** A slice that has its own database must not be redirected to the application's databases. */
  static final class UsesResources implements ConfigurationCondition {
    @Override
    public ConfigurationPhase getConfigurationPhase() {
      return ConfigurationPhase.REGISTER_BEAN;
    }

    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      Environment settings = context.getEnvironment();
      return settings.getProperty("gavel.test-mode", Boolean.class, false)
          || !settings.containsProperty("spring.datasource.url") && !hasDatabase(context);
    }

    private static boolean hasDatabase(ConditionContext context) {
      ClassLoader loader = context.getClassLoader();
      return EmbeddedDatabaseConnection.get(loader) != EmbeddedDatabaseConnection.NONE
          || Stream.of(DataSource.class.getName(),
                  "org.testcontainers.containers.JdbcDatabaseContainer",
                  "org.springframework.boot.autoconfigure.jdbc.JdbcConnectionDetails",
                  "org.springframework.boot.jdbc.autoconfigure.JdbcConnectionDetails")
              .filter(type -> ClassUtils.isPresent(type, loader))
              .map(type -> ClassUtils.resolveClassName(type, loader))
              .anyMatch(type ->
                  context.getBeanFactory().getBeanNamesForType(type, true, false).length > 0);
    }
  }
}
