package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Tests with a scripted coordinator. Those with real servers are in integration/clients. */
class GavelTest {
  private static final String BEGUN = """
      200 {"transactionId": "01234567-89ab-8cde-8000-000000000001",
        "branches": [{"branch": 1, "resource": "a"}]}""";
  private static final String COMMITTED =
      "200 {\"transaction\": {\"outcome\": \"OUTCOME_COMMITTED\"}}";

  private final Queue<String> answers = new ConcurrentLinkedQueue<>();
  private final Queue<String> calls = new ConcurrentLinkedQueue<>();
  private HttpServer server;
  private String url;
  private Gavel gavel;

  @BeforeEach
  void start() throws IOException {
    server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
    server.createContext("/", exchange -> {
      calls.add(exchange.getRequestURI().getPath().replaceAll("/gavel.v1.\\w+", ""));
      String answer = answers.remove();
      byte[] body = answer.substring(4).getBytes(UTF_8);
      exchange.sendResponseHeaders(Integer.parseInt(answer.substring(0, 3)), body.length);
      exchange.getResponseBody().write(body);
      exchange.close();
    });
    server.start();
    url = "http://127.0.0.1:" + server.getAddress().getPort();
    gavel = configure(url + "/1", url + "/2/").build();
  }

  @AfterEach
  void stop() {
    server.stop(0);
  }

  /** Without plain commit, a transaction needs no database to call the coordinator. */
  private static Gavel.Builder configure(String... urls) {
    return Gavel.configure().address(urls).plainCommit(false);
  }

  private static String refusal(String code, String reason) {
    return "400 {\"code\": \"" + code + "\", \"details\": [{\"type\": \"google.rpc.ErrorInfo\", "
        + "\"debug\": {\"reason\": \"" + reason + "\"}}]}";
  }

  private void commit(String... script) throws SQLException {
    answers.addAll(List.of(script));
    gavel.transaction(Options.over("a"), tx -> null);
  }

  @Test
  void fencedCoordinatorAndForeignAnswersLeadToTheNext() throws SQLException {
    commit(refusal("failed_precondition", "FENCED"), BEGUN, "200 <html>", COMMITTED);
    assertEquals(List.of("/1/BeginTransaction", "/2/BeginTransaction", "/2/CommitTransaction",
        "/1/CommitTransaction"), List.copyOf(calls));
  }

  @Test
  void lateRefusalOfAStandbyStillLeadsToTheOwner() throws Exception {
    Coordinators both =
        new Coordinators(List.of(url + "/1", url + "/2"), null, () -> "", new Background());
    Deadline over = Deadline.after(Duration.ZERO);
    String standby = refusal("unavailable", "STANDBY");
    answers.addAll(List.of(standby, COMMITTED, standby, standby));
    both.ask(Rpc.GET, Map::of, Duration.ofMinutes(1), over);
    assertThrows(CallFailure.class, () -> both.ask(Rpc.GET, Map::of, Duration.ofMinutes(1), over));
    assertEquals(List.of("/1/GetTransaction", "/2/GetTransaction", "/2/GetTransaction",
        "/1/GetTransaction"), List.copyOf(calls));
  }

  @Test
  void finalRefusalIsNotRepeated() {
    RefusedException e = assertThrows(RefusedException.class,
        () -> commit(refusal("not_found", "RESOURCE_UNKNOWN")));
    assertEquals("RESOURCE_UNKNOWN", e.reason());
    assertFalse(e.isRetryable());
  }

  @Test
  void refusedCommitIsNoRollback() throws SQLException {
    String refused = refusal("unauthenticated", "UNAUTHENTICATED");
    commit(BEGUN, refused, COMMITTED);
    assertThrows(InDoubtException.class, () -> commit(BEGUN, refused, refused));
  }

  @Test
  void refusalAfterALostAnswerDoesNotEndExecute() throws SQLException {
    String refused = refusal("unauthenticated", "UNAUTHENTICATED");
    Request request = Request.of(SqlStatement.at("a", "SELECT 1"));
    answers.addAll(List.of(refused, "504 <html>", refused, COMMITTED));
    assertThrows(RefusedException.class, () -> gavel.execute(request));
    assertEquals(List.of(), gavel.execute(request).results());
  }

  @Test
  void refusalAfterAnUnknownOutcomeDoesNotEndExecute() throws SQLException {
    for (String reason : List.of("OUTCOME_UNKNOWN", "IDEMPOTENCY_KEY_BUSY")) {
      answers.addAll(List.of(refusal("unavailable", reason),
          refusal("unauthenticated", "UNAUTHENTICATED"), COMMITTED));
      assertEquals(List.of(), gavel.execute(Request.of()).results());
    }
  }

  @Test
  void oversizedRequestIsRefused() {
    answers.addAll(List.of("413 too large", COMMITTED));
    assertFalse(
        assertThrows(RefusedException.class, () -> gavel.execute(Request.of())).isRetryable());
  }

  @Test
  void callIsRetriedWhileTheTokenIsMissing() throws SQLException {
    AtomicInteger reads = new AtomicInteger();
    gavel = configure(url).tokenSupplier(() -> switch (reads.incrementAndGet() % 3) {
      case 1 -> throw new IllegalStateException("the file is being replaced");
      case 2 -> "";
      default -> "secret";
    }).build();
    commit(BEGUN, COMMITTED);
    assertEquals(List.of("/BeginTransaction", "/CommitTransaction"), List.copyOf(calls));
    assertEquals(6, reads.get());
  }

  @Test
  void outcomeOfAnotherTransactionIsIgnored() throws SQLException {
    commit(BEGUN, COMMITTED.replace("}}", ", \"transactionId\": \"other\"}}"),
        refusal("aborted", "PRESUMED_ABORT")
            .replace("}}", ", \"metadata\": {\"transaction_id\": \"other\"}}}"), COMMITTED);
    assertEquals(List.of(), List.copyOf(answers));
  }

  @Test
  void beginPassesASilentCoordinator() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
      gavel = configure("http://127.0.0.1:" + silent.getLocalPort(), url).build();
      commit(BEGUN, COMMITTED);
    }
  }

  @Test
  void durationArgumentKeepsAllDigits() {
    SqlStatement statement = SqlStatement.at("a", "", Duration.ofNanos(-1_000_002_000));
    assertEquals(List.of(Map.of("text", "-1.000002000s")), statement.fields.get("args"));
  }

  @Test
  void executeIsRefusedInATransaction() {
    assertThrows(RefusedException.class,
        () -> gavel.transaction(Options.over(), tx -> gavel.execute(Request.of())));
    assertEquals(List.of(), List.copyOf(calls));
  }

  @Test
  void transactionWithoutWritesCallsNoCoordinator() throws SQLException {
    gavel.transaction(Options.over(), tx -> null);
    gavel.transaction(Options.over("a").withReadOnly(true), tx -> null);
    assertEquals(List.of(), List.copyOf(calls));
  }

  @Test
  void lostLockFailsItsTransactions() throws SQLException {
    answers.addAll(List.of("200 {\"lock\": {\"token\": \"7\"}}",
        refusal("failed_precondition", "LOCK_LOST"), "200 {}"));
    gavel.locked("job", Duration.ofSeconds(6), Duration.ZERO, lock -> {
      assertEquals(7, lock.token());
      while (lock.isHeld()) {
        LockSupport.parkNanos(10_000_000);
      }
      return assertThrows(LockLostException.class,
          () -> gavel.transaction(Options.over(), tx -> 0));
    });
  }

  @Test
  void outermostErrorOfGavelDecidesAboutARetry() {
    SQLException conflict = new SQLException("conflict", "40001");
    assertTrue(Gavel.isRetryable(new RuntimeException(conflict)));
    assertFalse(Gavel.isRetryable(new RuntimeException(new CommittedException("t", conflict))));
    assertFalse(Gavel.isRetryable(new SQLException("no state")));
  }

  @Test
  void wrongValuesAreRefused() {
    byte[] none = {};
    for (Executable wrong : List.<Executable>of(
        () -> Gavel.configure().address().build(),
        () -> Gavel.configure().address("127.0.0.1:7441").build(),
        () -> Gavel.configure().tls(Path.of("missing")).build(),
        () -> Gavel.configure().token("two\nlines").build(),
        () -> Options.over().withTimeout(Duration.ZERO),
        () -> Options.over().withRetries(-1),
        () -> new Message("a b", "", none),
        () -> new Message("t", "é".repeat(513), none),
        () -> new Message("t", "", new byte[1_000_001]),
        () -> new Message("t", "", none, Map.of("Gavel_id", "")),
        () -> new Message("t", "", none, Map.of("h", "\r\n")),
        () -> new Message("t", "", none, Map.of("h", "x".repeat(16 << 10))))) {
      assertThrows(IllegalArgumentException.class, wrong);
    }
  }
}
