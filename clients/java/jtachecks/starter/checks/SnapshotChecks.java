package checks;

import static checks.SpringChecks.expectAdvice;
import static io.github.gaveltx.GlobalLevel.REPEATABLE_READ;
import static io.github.gaveltx.GlobalLevel.SERIALIZABLE;
import static io.github.gaveltx.GlobalLevel.STRICT;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.github.gaveltx.ExtendedOptions;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** What the levels with snapshots ask of the coordinator, and which responses they reject. */
final class SnapshotChecks extends Checks {
  private static final ExtendedOptions WRITER =
      Options.over("bank_a").withGlobalLevel(SERIALIZABLE);

  private final HttpClient http =
      HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final List<HttpServer> proxies = new ArrayList<>();
  private final List<String> levels = new CopyOnWriteArrayList<>();

  @AfterEach
  void stopProxies() {
    proxies.forEach(proxy -> proxy.stop(0));
    proxies.clear();
    levels.clear();
  }

  /** Returns a client that receives edited responses. */
  private Gavel connect(UnaryOperator<String> edit) throws IOException {
    for (String target : System.getenv("GAVEL_URL").split(",")) {
      HttpServer proxy = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
      proxy.createContext("/", exchange -> forward(exchange, target, edit));
      proxy.setExecutor(task -> new Thread(task).start());
      proxy.start();
      proxies.add(proxy);
    }
    return Gavel.configure().address(proxies.stream()
        .map(proxy -> "http://127.0.0.1:" + proxy.getAddress().getPort())
        .toArray(String[]::new)).build();
  }

  private void forward(HttpExchange exchange, String target, UnaryOperator<String> edit)
      throws IOException {
    byte[] body = exchange.getRequestBody().readAllBytes();
    HttpRequest request = HttpRequest.newBuilder(URI.create(target + exchange.getRequestURI()))
        .header("Content-Type", "application/json")
        .POST(HttpRequest.BodyPublishers.ofByteArray(body)).build();
    var response = http.sendAsync(request, HttpResponse.BodyHandlers.ofString()).join();
    if (request.uri().getPath().endsWith("/OpenSnapshots") && response.statusCode() == 200) {
      levels.add(new ObjectMapper().readTree(body).get("level").asText());
    }
    byte[] edited = edit.apply(response.body()).getBytes(UTF_8);
    try (exchange) {
      exchange.sendResponseHeaders(response.statusCode(), edited.length);
      exchange.getResponseBody().write(edited);
    }
  }

  private static void read(Gavel gavel, ExtendedOptions options) throws SQLException {
    gavel.transaction(options, tx ->
        tx.join("bank_a", new DriverManagerDataSource(A)).createStatement().execute("SELECT"));
  }

  @Test
  void eachLevelRequestsItsSnapshots() throws Exception {
    Gavel gavel = connect(body -> body);
    read(gavel, WRITER.withGlobalLevel(REPEATABLE_READ));
    read(gavel, WRITER.withGlobalLevel(STRICT));
    read(gavel, WRITER);
    read(gavel, WRITER.withBase(WRITER.base().withReadOnly(true)));
    assertEquals(List.of("SNAPSHOT_LEVEL_REPEATABLE_READ", "SNAPSHOT_LEVEL_STRICT",
        "SNAPSHOT_LEVEL_SERIALIZABLE", "SNAPSHOT_LEVEL_SERIALIZABLE_READ_ONLY"), levels);
  }

  @Test
  void readOnlyResourceIsRefused() throws IOException {
    Gavel gavel = connect(body -> body.replace("\"readOnly\"", "\"unknown\"")
        .replace("\"preparedName\"", "\"readOnly\": true, \"preparedName\""));
    expectAdvice("cannot be validated", () -> read(gavel, WRITER));
  }

  @Test
  void otherSnapshotWithTheSameNameIsAConflict() throws IOException {
    Gavel gavel = connect(body -> body.replace("\"text\"", "\"text\": \"3:3:\", \"unknown\""));
    SQLException error = assertThrows(SQLException.class, () -> read(gavel, WRITER));
    assertEquals("40001", error.getSQLState(), error.toString());
  }
}
