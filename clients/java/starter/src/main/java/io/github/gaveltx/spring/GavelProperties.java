package io.github.gaveltx.spring;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The settings below {@code gavel}. Those of the client default as in {@code Gavel.Builder}. The
 * databases are read separately, because Spring cannot bind an empty list to a map.
 *
 * @param enabled switches the starter on. Defaults to true.
 * @param address has the HTTP addresses of all coordinators
 * @param tls is a directory that {@code gavel init certs} has made
 * @param token proves the client's name, instead of a certificate
 * @param connectTimeout is how long a call looks for a coordinator
 * @param patience is how long a commit asks for its outcome
 * @param globalIsolation is none, read-committed, repeatable-read, strict or serializable. A label
 *     of a transaction can override it.
 * @param independent names beans that may commit alone within a transaction
 * @param plainCommit commits at one database without the coordinator. Defaults to true.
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
    @DefaultValue List<String> independent,
    @DefaultValue("true") boolean plainCommit,
    String tokenFile,
    boolean testMode) {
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
    return "GavelProperties"; // The settings have secrets.
  }
}
