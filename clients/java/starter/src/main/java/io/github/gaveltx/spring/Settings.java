package io.github.gaveltx.spring;

import io.github.gaveltx.spring.GavelProperties.Resource;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.ConfigurationPropertyState;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.core.env.Environment;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** The checked settings of an application. */
final class Settings {
  private static final String DATABASES = "gavel.databases";
  /** The advice for each removed setting. */
  private static final Map<String, String> REMOVED = Map.of(
      "gavel.resources", "move its entries to gavel.databases",
      "gavel.jta", "delete it, because gavel.databases always runs Hibernate in JTA mode",
      "gavel.strict-pools", "delete it, and wrap each pool in GavelJta.dataSource(name, pool) or "
          + "name its bean in gavel.independent",
      "gavel.native-mysql", "delete it, and set gavel.plain-commit=false if a transaction at one "
          + "database must use the coordinator");

  final GavelProperties properties;
  final Map<String, Resource> databases;

  /** A misspelled name is an error, because it would leave a default on. */
  Settings(Environment environment) {
    refuseRemoved(environment);
    Binder binder = Binder.get(environment);
    // The handler remembers the names that it has bound, so the whole prefix comes last.
    BindHandler strict =
        new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter());
    var named = isEmptyList(environment)
        ? binder.bind(DATABASES, Bindable.of(Object.class), strict)
            .map(empty -> Map.<String, Resource>of())
        : binder.bind(DATABASES, Bindable.mapOf(String.class, Resource.class), strict);
    properties = binder.bindOrCreate("gavel", Bindable.of(GavelProperties.class), strict);
    Assert.state(named.isBound(),
        "gavel.databases must name at least one database. If you wrap all pools in "
        + "GavelJta.dataSource(name, pool), set it to [] in YAML, or to an empty value");
    Assert.state(!properties.testMode()
        || ClassUtils.isPresent("org.springframework.test.context.TestContext", null),
        "gavel.test-mode is not atomic, so it is allowed only with spring-test on the class path");
    databases = removeAliases(named.get());
    databases.forEach((name, database) -> checkDatabase(DATABASES + "." + name, database));
  }

  /** The check for misspelled names would ignore environment variables and system properties. */
  private static void refuseRemoved(Environment environment) {
    REMOVED.forEach((key, advice) -> Assert.state(
        !environment.containsProperty(key) && !hasEntries(environment, key),
        key + " was removed: " + advice));
  }

  /** Spring reads [] as an empty text, and drops {}. Another profile may still add entries. */
  private static boolean isEmptyList(Environment environment) {
    return "".equals(environment.getProperty(DATABASES)) && !hasEntries(environment, DATABASES);
  }

  private static boolean hasEntries(Environment environment, String key) {
    var name = ConfigurationPropertyName.of(key);
    return StreamSupport.stream(ConfigurationPropertySources.get(environment).spliterator(), false)
        .anyMatch(at -> at.containsDescendantOf(name) == ConfigurationPropertyState.PRESENT);
  }

  /** With a variable such as GAVEL_DATABASES_BANKA_URL, Spring also binds bank_a as banka. */
  private static Map<String, Resource> removeAliases(Map<String, Resource> bound) {
    Map<String, Resource> databases = new LinkedHashMap<>(bound);
    bound.forEach((name, database) -> {
      String alias = name.replaceAll("[-_]", "").toLowerCase(Locale.ROOT);
      if (!alias.equals(name)) {
        databases.remove(alias, database);
      }
    });
    return databases;
  }

  private static void checkDatabase(String key, Resource database) {
    Assert.state(database.url() == null != (database.dataSource() == null),
        key + " must have either url or data-source");
    Assert.state(database.url() != null || !database.primary() && database.hikari().isEmpty()
        && database.username() == null && database.password() == null,
        key + " has data-source, so its other settings belong to that bean");
  }

  String beanName(String database) {
    return Objects.requireNonNullElse(databases.get(database).dataSource(), database);
  }

  boolean isIndependent(String bean) {
    return properties.independent().contains(bean);
  }

  /** Returns the singletons that gavel.independent names. */
  Stream<Object> findIndependent(BeanFactory beans) {
    return properties.independent().stream()
        .filter(name -> beans.containsBean(name) && beans.isSingleton(name)).map(beans::getBean);
  }
}
