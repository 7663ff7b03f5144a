package io.github.gaveltx.spring;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The settings below {@code gavel}. Those of the client default as in {@code Gavel.Builder}. A new
 * component would break record patterns, so databases and two switches are read separately.
 *
 * @param enabled switches the starter on. Defaults to true.
 * @param address has the HTTP addresses of all coordinators
 * @param tls is a directory that {@code gavel init certs} has made
 * @param token proves the client's name, instead of a certificate
 * @param connectTimeout is how long a call looks for a coordinator
 * @param patience is how long a commit asks for its outcome
 * @param globalIsolation is none, read-committed, repeatable-read, strict or serializable. A label
 *     of a transaction can override it.
 * @param resources are databases with the older defaults. New applications use gavel.databases.
 * @param independent names beans that may commit alone within a transaction
 * @param jta runs all entity manager factories in JTA mode, and refuses to start with a connection
 *     factory or a second transaction manager that is not independent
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

  @Override
  public String toString() {
    return "GavelProperties" + resources.keySet(); // The rest has secrets.
  }
}
