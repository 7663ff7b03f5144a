import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.CommittedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.GlobalLevel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Options;
import io.github.gaveltx.Transaction;
import java.io.IOException;
import java.io.PrintStream;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import javax.sql.DataSource;

/**
 * Runs the transactions of the serializable storm. integration/isolation/appender_test.go
 * describes the protocol.
 */
final class Appender {
  private static final ObjectMapper JSON = new ObjectMapper();
  private static final PrintStream REPORTS = System.out;

  private final Map<String, DataSource> pools = new HashMap<>();
  private final Gavel gavel;
  private final Duration timeout;

  private Appender(JsonNode config) {
    String[] urls = config.get("HTTP").asText().split(",");
    gavel = Gavel.configure().address(urls).build();
    timeout = Duration.ofMillis(config.get("TimeoutMillis").asLong());
    for (var database : config.get("JDBC").properties()) {
      HikariDataSource pool = new HikariDataSource();
      pool.setJdbcUrl(database.getValue().asText());
      pool.setMaximumPoolSize(2);
      pools.put(database.getKey(), pool);
    }
  }

  public static void main(String[] args) throws IOException {
    System.setOut(System.err); // The libraries log to standard output.
    Appender appender = new Appender(JSON.readTree(System.getenv("GAVEL_TEST_APPENDER")));
    Executor threads = Executors.newCachedThreadPool();
    for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
      JsonNode request = JSON.readTree(lines.nextLine());
      threads.execute(() -> appender.serveRequest(request));
    }
  }

  private void serveRequest(JsonNode request) {
    var report = JSON.createObjectNode().put("Worker", request.get("Worker").asInt());
    Options options = Options.over(JSON.convertValue(request.get("Databases"), String[].class))
        .withReadOnly(request.get("ReadOnly").asBoolean())
        .withTimeout(timeout);
    try (Transaction tx = gavel.begin(options.withGlobalLevel(GlobalLevel.SERIALIZABLE))) {
      var results = report.putArray("Results");
      for (JsonNode call : request.get("Calls")) {
        results.add(runCall(tx, call));
      }
      REPORTS.println(report.put("State", "committing"));
      tx.commit();
      report.put("State", "committed");
    } catch (InDoubtException e) {
      report.put("State", "in doubt").put("Error", e.toString());
    } catch (HeuristicException | CommittedException | RuntimeException e) {
      report.put("State", "fault").put("Error", e.toString());
    } catch (SQLException e) {
      report.put("State", "aborted").put("SQLState", e.getSQLState()).put("Error", e.toString());
    }
    REPORTS.println(report);
  }

  private String runCall(Transaction tx, JsonNode call) throws SQLException {
    String name = call.get("Database").asText();
    try (PreparedStatement query =
        tx.join(name, pools.get(name)).prepareStatement("SELECT run_op(?, ?)")) {
      query.setString(1, call.get("List").asText());
      query.setInt(2, call.get("Value").asInt());
      ResultSet rows = query.executeQuery();
      rows.next();
      return rows.getString(1);
    }
  }
}
