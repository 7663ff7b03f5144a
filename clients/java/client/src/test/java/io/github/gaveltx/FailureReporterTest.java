package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.net.InetSocketAddress;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The first address is a standby. The second records each report, and answers with an error. */
class FailureReporterTest {
  private final BlockingQueue<String> reports = new LinkedBlockingQueue<>();
  private HttpServer server;
  private Gavel gavel;

  @BeforeEach
  void start() throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/1", call -> refuse(call, """
        {"details": [{"type": "google.rpc.ErrorInfo", "debug": {"reason": "STANDBY"}}]}"""));
    server.createContext("/2", call -> reports.add(refuse(call, "{}")));
    server.start();
    String url = "http://127.0.0.1:" + server.getAddress().getPort();
    gavel = Gavel.configure().address(url + "/1", url + "/2", url + "/2").build();
  }

  @AfterEach
  void stop() {
    server.stop(0);
  }

  private static String refuse(HttpExchange call, String response) throws IOException {
    try (call) {
      String request = new String(call.getRequestBody().readAllBytes(), UTF_8);
      call.sendResponseHeaders(503, response.length());
      call.getResponseBody().write(response.getBytes(UTF_8));
      return request;
    }
  }

  private void failToConnect(Options options, String sqlState) {
    DataSource pool = (DataSource) Proxy.newProxyInstance(getClass().getClassLoader(),
        new Class<?>[] {DataSource.class}, (proxy, method, args) -> {
          throw new SQLException("secret", sqlState);
        });
    assertThrows(AbortedException.class,
        () -> Gavel.retry(1, () -> gavel.transaction(options, tx -> tx.join("a", pool))));
  }

  private Json awaitReport() throws Exception {
    String report = reports.poll(2, TimeUnit.MINUTES);
    assertFalse(report.contains("secret"), report);
    return Json.parse(report);
  }

  @Test
  void onlyTheLastAttemptOfAWriterIsReported() throws Exception {
    failToConnect(Options.over().withRetries(2), "53300");
    failToConnect(Options.over().withReadOnly(true), "08001");
    failToConnect(Options.over(), "secret");
    Map<String, Integer> counts = new HashMap<>();
    while (!counts.containsKey("")) {
      awaitReport().list("failures").forEach(failure -> counts.merge(
          failure.text("sqlstate"), Integer.valueOf(failure.text("count")), Integer::sum));
    }
    assertEquals(Map.of("53300", 1, "", 1), counts);
  }

  @Test
  void batchIsBoundedAndSentOnce() throws Exception {
    FailureReporter reporter = gavel.reporter;
    synchronized (reporter) { // The batch cannot leave before it is complete.
      for (int i = 0; i < 100; i++) {
        reporter.countLocalCommit();
        reporter.countFailure(new DatabaseFailure("r" + i, ""), false);
      }
    }
    Json full = awaitReport();
    assertEquals(64, full.list("failures").size());
    assertEquals("99", full.text("localCommits"));
    reporter.countFailure(new DatabaseFailure("a", "42501"), true);
    assertEquals(Json.parse("""
        {"failures": [{"resource": "a", "sqlstate": "42501", "count": 1, "begun": 1}],
          "localCommits": 0}"""), awaitReport());
  }
}
