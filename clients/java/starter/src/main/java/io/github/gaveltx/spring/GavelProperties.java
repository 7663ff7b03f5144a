package io.github.gaveltx.spring;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;

/**
 * The settings below {@code gavel}. Those of the client default as in {@code Gavel.Builder}. A new
 * component would break record patterns, so strict-pools and native-mysql are read separately.
 *
 * @param enabled switches the starter on. Defaults to true.
 * @param address has the HTTP addresses of all coordinators
 * @param tls is a directory that {@code gavel init certs} has made
 * @param token proves the client's name, instead of a certificate
 * @param connectTimeout is how long a call looks for a coordinator
 * @param patience is how long a commit asks for its outcome
 * @param globalIsolation is none, read-committed, repeatable-read, strict or serializable. A label
 *     of a transaction can override it.
 * @param resources are the databases, by the names that the coordinator has for them
 * @param independent names beans that may commit alone within a transaction
 * @param jta runs all entity manager factories in JTA mode, and refuses to start with a connection
 *     factory or a second transaction manager that is not independent. Defaults to false.
 * @param plainCommit commits at one database without the coordinator
 * @param tokenFile takes the place of the token, and is read for each request
 * @param testMode commits one database after another, without a coordinator. It needs spring-test.
 */
public record GavelProperties(
    @DefaultValue("true") boolean enabled,
    @DefaultValue List<String> address,
    String tls,
    String token,
    Duration connectTimeout,
    Duration patience,
    String globalIsolation,
    @DefaultValue Map<String, Resource> resources,
    @DefaultValue List<String> independent,
    boolean jta,
    boolean plainCommit,
    String tokenFile,
    boolean testMode) {
  private static final String STRICT_POOLS = "gavel.strict-pools";
  private static final String NATIVE_MYSQL = "gavel.native-mysql";

  /** Takes all settings. */
  @ConstructorBinding
  public GavelProperties {}

  /** Leaves the settings after independent at their defaults. */
  public GavelProperties(boolean enabled, List<String> address, String tls, String token,
      Duration connectTimeout, Duration patience, String globalIsolation,
      Map<String, Resource> resources, List<String> independent) {
    this(enabled, address, tls, token, connectTimeout, patience, globalIsolation, resources,
        independent, false, false, null, false);
  }

  /**
   * One database. It has either a url, or a dataSource.
   *
   * @param url makes a pool of HikariCP, which is a bean with the name of the resource
   * @param username is for the url
   * @param password is for the url
   * @param primary gives this pool to Boot's JdbcTemplate, JPA and Flyway
   * @param hikari has further settings of the pool, as {@code spring.datasource.hikari} does
   * @param dataSource is the name of an existing DataSource bean
   */
  public record Resource(String url, String username, String password, boolean primary,
      @DefaultValue Map<String, Object> hikari, String dataSource) {}

  /** Reads the settings. A misspelled name is an error, because it would leave a default on. */
  static GavelProperties of(Environment environment) {
    BindHandler strict =
        new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter());
    // The handler remembers the names that it has bound.
    Binder.get(environment).bind(STRICT_POOLS, Bindable.of(Boolean.class), strict);
    Binder.get(environment).bind(NATIVE_MYSQL, Bindable.of(Boolean.class), strict);
    GavelProperties properties =
        Binder.get(environment).bindOrCreate("gavel", Bindable.of(GavelProperties.class), strict);
    require(properties.jta || !properties.resources.isEmpty(), "gavel.resources must name at least "
        + "one database, unless you set gavel.jta=true and call GavelJta.dataSource(name, pool)");
    require(!properties.testMode
        || ClassUtils.isPresent("org.springframework.test.context.TestContext", null),
        "gavel.test-mode is not atomic, so it is allowed only with spring-test on the class path");
    properties.resources.forEach(GavelProperties::checkResource);
    return properties;
  }

  static boolean hasStrictPools(Environment environment) {
    return Binder.get(environment).bind(STRICT_POOLS, Boolean.class).orElse(false);
  }

  static boolean hasNativeMysql(Environment environment) {
    return Binder.get(environment).bind(NATIVE_MYSQL, Boolean.class).orElse(false);
  }

  private static void checkResource(String name, Resource resource) {
    String prefix = "gavel.resources." + name;
    require(resource.url == null != (resource.dataSource == null),
        prefix + " must have either url or data-source");
    require(resource.url != null || !resource.primary && resource.hikari.isEmpty()
        && resource.username == null && resource.password == null,
        prefix + " has data-source, so its other settings belong to that bean");
  }

  private static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalStateException(message);
    }
  }

  Policy policy() {
    return Policy.of(jta);
  }

  String beanName(String resource) {
    String existing = resources.get(resource).dataSource;
    return existing == null ? resource : existing;
  }

  @Override
  public String toString() {
    return "GavelProperties" + resources.keySet(); // The rest has secrets.
  }
}
