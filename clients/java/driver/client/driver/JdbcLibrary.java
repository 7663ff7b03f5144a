package driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalIsolation;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Message;
import io.github.gaveltx.Options;
import io.github.gaveltx.Request;
import io.github.gaveltx.SqlStatement;
import io.github.gaveltx.Transaction;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;

/** The client with pools of HikariCP. */
public class JdbcLibrary implements Library {
  final Gavel gavel;
  private final Map<String, HikariDataSource> pools;

  public JdbcLibrary(Settings settings) {
    Gavel.Builder builder = Gavel.configure().address(settings.urls()).patience(settings.patience())
        .connectTimeout(settings.connectTimeout())
        .globalIsolation(GlobalIsolation.parse(settings.globalIsolation())).token(settings.token());
    if (!settings.plainCommit()) {
      builder.plainCommit(false);
    }
    if (!settings.tls().isEmpty()) {
      builder.tls(Path.of(settings.tls()));
    }
    if (!settings.tokenFile().isEmpty()) {
      builder.tokenSupplier(() -> readFile(settings.tokenFile()));
    }
    gavel = builder.build();
    pools = settings.newPools();
  }

  private static String readFile(String name) {
    try {
      return Files.readString(Path.of(name));
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static Message message(Step step) {
    Map<String, String> headers = new TreeMap<>();
    step.json().path("headers").properties()
        .forEach(header -> headers.put(header.getKey(), header.getValue().asText()));
    return new Message(
        step.text("topic"), step.text("key"), step.text("payload").getBytes(UTF_8), headers);
  }

  /** Reads the version from the name of a jar, because not every manifest has it. */
  static String versionOf(Class<?> type) {
    return type.getProtectionDomain().getCodeSource().getLocation().getPath()
        .replaceAll(".*-(\\d+\\.\\d+)[^/]*$", "$1");
  }

  @Override
  public String version() {
    return versionOf(HikariDataSource.class) + ", pgjdbc " + versionOf(org.postgresql.Driver.class);
  }

  @Override
  public void transaction(Step step, Body body) throws Exception {
    List<String> banks = step.json().has("resources") ? step.texts("resources") : Settings.BANKS;
    ExtendedOptions options = ExtendedOptions.of(Options.over(banks.toArray(String[]::new)))
        .withTimeout(step.millis("timeout_ms")).withRetries(step.number("retries"));
    if (!step.text("isolation").isEmpty()) {
      options = options.withIsolation(
          Options.Isolation.valueOf(
              step.text("isolation").toUpperCase(Locale.ROOT).replace(' ', '_')));
    }
    if (!step.text("global_isolation").isEmpty()) {
      options = options.withGlobalLevel(GlobalLevel.parse(step.text("global_isolation")));
    }
    if (!step.text("key").isEmpty()) {
      options = options.withIdempotencyKey(step.text("key"));
    }
    gavel.transaction(options, tx -> {
      Map<String, Connection> joined = new ConcurrentHashMap<>();
      for (String bank : banks) {
        joined.put(bank, joined.isEmpty() || step.text("variant").isEmpty()
            ? join(tx, bank)
            : misuse(step.text("variant"), tx, joined.get("bank_a")));
      }
      body.run(new JdbcWork(joined) {
        @Override
        public void join(String at) throws SQLException {
          joined.put(at, JdbcLibrary.this.join(tx, at));
        }

        @Override
        public void publish(Step publish) throws SQLException {
          tx.publish(publish.at(), message(publish));
        }
      });
      return null;
    });
  }

  private Connection misuse(String variant, Transaction tx, Connection a) throws SQLException {
    return switch (variant) {
      case "one-connection" -> tx.join("bank_b", a);
      case "second-connection" -> tx.join("bank_a", pools.get("bank_b"));
      case "inner-transaction" -> gavel.transaction(Options.over(), inner -> a);
      default -> tx.join("bank_b", JdbcWork.stranger(variant));
    };
  }

  @Override
  public void execute(Step step) throws SQLException {
    SqlStatement[] statements = step.steps().stream()
        .map(sql -> SqlStatement.at(sql.at(), sql.text("text"),
            sql.texts("floats").stream().map(Double::valueOf).toArray()))
        .toArray(SqlStatement[]::new);
    Request request = Request.of(statements).withGroup(step.json().path("group").asBoolean());
    if (step.number("timeout_ms") > 0) {
      request = request.withTimeout(step.millis("timeout_ms"));
    }
    gavel.execute(step.text("key").isEmpty() ? request : request.withKey(step.text("key")));
  }

  @Override
  public void autocommit(String at, String text) throws Exception {
    try (Connection connection = pools.get(at).getConnection()) {
      new JdbcWork(Map.of(at, connection)).sql(at, text);
    }
  }

  Connection join(Transaction tx, String bank) throws SQLException {
    return tx.join(bank, pools.get(bank));
  }

  @Override
  public void local(String at, Body body) throws Exception {
    JdbcWork.local(pools.get(at), at, body);
  }

  @Override
  public void locked(Step step, Locked body) throws Exception {
    locked(gavel, step, body);
  }

  static void locked(Gavel gavel, Step step, Locked body) throws Exception {
    gavel.locked(step.text("name"), step.millis("ttl_ms"), step.millis("wait_ms"), lock -> {
      body.run(lock.token());
      return null;
    });
  }

  @Override
  public String waitSql(Throwable error) {
    return error instanceof InDoubtException doubt ? doubt.waitSql() : "";
  }

  @Override
  public boolean isRetryable(Throwable error) {
    return Gavel.isRetryable(error);
  }
}
