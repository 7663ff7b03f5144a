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

/** The checked settings of an application, with the defaults that apply to it. */
final class Settings {
  private static final String DATABASES = "gavel.databases";

  final GavelProperties properties;
  /** The application has set gavel.databases. */
  final boolean hasCurrentDefaults;
  /** The setting that has the databases. */
  final String prefix;
  final Map<String, Resource> databases;
  final Policy policy;
  final boolean strictPools;
  final boolean plainCommit;
  final boolean nativeMysql;

  /** A misspelled name is an error, because it would leave a default on. */
  Settings(Environment environment) {
    Binder binder = Binder.get(environment);
    // The handler remembers the names that it has bound, so the whole prefix comes last.
    BindHandler strict =
        new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter());
    var pools = binder.bind("gavel.strict-pools", Bindable.of(Boolean.class), strict);
    var mysql = binder.bind("gavel.native-mysql", Bindable.of(Boolean.class), strict);
    var named = isEmptyList(environment)
        ? binder.bind(DATABASES, Bindable.of(Object.class), strict)
            .map(empty -> Map.<String, Resource>of())
        : binder.bind(DATABASES, Bindable.mapOf(String.class, Resource.class), strict);
    properties = binder.bindOrCreate("gavel", Bindable.of(GavelProperties.class), strict);
    Assert.state(!named.isBound() || properties.resources().isEmpty(),
        "gavel.databases and gavel.resources are both set: move all entries to gavel.databases");

    databases = removeAliases(named.orElse(properties.resources()));
    hasCurrentDefaults = named.isBound();
    prefix = hasCurrentDefaults ? DATABASES : "gavel.resources";
    policy = new Policy(binder.bind("gavel.jta", Boolean.class).orElse(hasCurrentDefaults));
    plainCommit = binder.bind("gavel.plain-commit", Boolean.class).orElse(hasCurrentDefaults);
    strictPools = pools.orElse(hasCurrentDefaults);
    nativeMysql = mysql.orElse(hasCurrentDefaults);

    Assert.state(hasCurrentDefaults || policy.isJta() || !databases.isEmpty(),
        "gavel.databases must name at least one database. If you wrap all pools in "
        + "GavelJta.dataSource(name, pool), set it to [] in YAML, or to an empty value");
    Assert.state(!properties.testMode()
        || ClassUtils.isPresent("org.springframework.test.context.TestContext", null),
        "gavel.test-mode is not atomic, so it is allowed only with spring-test on the class path");
    databases.forEach((name, database) -> checkDatabase(prefix + "." + name, database));
  }

  /** Spring reads [] as an empty text, and drops {}. Another profile may still add entries. */
  private static boolean isEmptyList(Environment environment) {
    var name = ConfigurationPropertyName.of(DATABASES);
    return "".equals(environment.getProperty(DATABASES))
        && StreamSupport.stream(ConfigurationPropertySources.get(environment).spliterator(), false)
            .noneMatch(at -> at.containsDescendantOf(name) == ConfigurationPropertyState.PRESENT);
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
