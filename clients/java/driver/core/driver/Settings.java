package driver;

import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/** What programs must have in common to share a library's clients and pools. */
public record Settings(
    String library, List<String> coordinators, Duration patience, Duration connectTimeout,
    Map<String, String> databases, String globalIsolation, boolean plainCommit, boolean pooler,
    String tls, String token, String tokenFile, boolean isService) {
  public static final List<String> BANKS = List.of("bank_a", "bank_b");

  public String[] urls() {
    return coordinators.toArray(String[]::new);
  }

  /** The pooler is an old pgbouncer, which has no named statements. */
  public String jdbcUrl(String bank) {
    if (databases.get(bank).startsWith("jdbc:")) {
      return databases.get(bank);
    }
    URI uri = URI.create(databases.get(bank));
    String[] login = uri.getUserInfo().split(":");
    return "jdbc:postgresql://" + uri.getHost() + ":" + uri.getPort() + uri.getPath()
        + "?user=" + login[0] + "&password=" + login[1] + (pooler ? "&prepareThreshold=0" : "");
  }

  public Map<String, HikariDataSource> newPools() {
    Map<String, HikariDataSource> pools = new TreeMap<>();
    for (String bank : BANKS) {
      HikariDataSource pool = new HikariDataSource();
      pool.setJdbcUrl(jdbcUrl(bank));
      pool.setMinimumIdle(0);
      pools.put(bank, pool);
    }
    return pools;
  }
}
