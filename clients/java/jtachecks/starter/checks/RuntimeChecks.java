package checks;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Options;
import io.github.gaveltx.RefusedException;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.spring.GavelProperties;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.logging.Level;
import java.util.logging.Logger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.boot.context.properties.bind.DataObjectPropertyName;
import org.springframework.boot.json.JsonParserFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.HeuristicCompletionException;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.util.DisconnectedClientHelper;

/** The client's fit with its surroundings: HTTP errors, metrics, logs, metadata and shutdown. */
final class RuntimeChecks extends Checks {
  private static List<String> listThreads() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getContextClassLoader()
            == Thread.currentThread().getContextClassLoader())
        .map(Thread::getName).filter(name -> name.startsWith("gavel")).toList();
  }

  /** Finds threads as Tomcat does. Without a close, the timer stays for more than a minute. */
  private static void expectThreadsToEnd(Executable application) throws Throwable {
    ClassLoader original = Thread.currentThread().getContextClassLoader();
    Thread.currentThread().setContextClassLoader(new ClassLoader(original) {});
    try {
      application.execute();
      for (int i = 0; i < 2000 && !listThreads().isEmpty(); i++) {
        Thread.sleep(10);
      }
      assertEquals(List.of(), listThreads());
    } finally {
      Thread.currentThread().setContextClassLoader(original);
    }
  }

  @Test
  void threadsEndWithTheContext() throws Throwable {
    expectThreadsToEnd(() -> new BootChecks().runner.run(context -> {
      BootChecks.template(context).executeWithoutResult(s -> BootChecks.writeBoth(context, entry));
      assertTrue(listThreads().toString().contains("gavel-timer-"), listThreads().toString());
    }));
    assertEquals("ab", where(entry));
  }

  @Test
  void closedManagerFinishesItsTransaction() throws Throwable {
    expectThreadsToEnd(() -> {
      GavelJta jta = new GavelJta(Gavel.connect());
      jta.begin();
      write(jta.dataSource("bank_a", new DriverManagerDataSource(A)).getConnection(), entry);
      jta.close();
      write(jta.dataSource("bank_b", new DriverManagerDataSource(B)).getConnection(), entry);
      jta.commit();
    });
    assertEquals("ab", where(entry));
  }

  /** Closes each connection without a response, as a crashing server does. */
  private static ServerSocket startCuttingServer() throws IOException {
    ServerSocket server = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
    new Thread(new FutureTask<Void>(() -> {
      while (true) { // The close of the server ends the loop.
        try (Socket socket = server.accept()) {
          socket.shutdownOutput();
          socket.getInputStream().readAllBytes();
        }
      }
    })).start();
    return server;
  }

  /** Spring MVC and WebFlux use this helper on each path that can answer with status 200. */
  private static void expectServerError(Class<? extends Exception> type, Executable work) {
    Exception error = assertThrows(type, work);
    assertFalse(DisconnectedClientHelper.isClientDisconnectedException(error), error.toString());
  }

  @Test
  void errorsAreNotTakenForDisconnects() throws IOException {
    try (ServerSocket server = startCuttingServer();
        Gavel gavel = Gavel.configure().address("http://127.0.0.1:" + server.getLocalPort())
            .patience(Duration.ofMillis(1)).build()) {
      DataSource cut = new DriverManagerDataSource(
          "jdbc:postgresql://127.0.0.1:" + server.getLocalPort() + "/bank?sslmode=disable");
      expectServerError(AbortedException.class,
          () -> gavel.transaction(Options.over(), tx -> tx.join("bank_a", cut)));
      expectServerError(InDoubtException.class, () -> gavel.await(entry));
      expectServerError(AbortedException.class, () -> gavel.transaction(Options.over(), tx -> {
        Statement statement = tx.join("bank_a", new DriverManagerDataSource(A)).createStatement();
        return assertThrows(
            SQLException.class, () -> statement.execute("SELECT 'Broken pipe'::int"));
      }));
    }
  }

  @Test
  void grpcPortIsRefusedUnlessAnotherAddressIsRight() throws SQLException {
    String wrong = "http://" + System.getenv("GRPC").split(",")[0];
    String[] all = (wrong + "," + System.getenv("GAVEL_URL")).split(",");
    Options both = Options.over("bank_a", "bank_b");
    try (Gavel refused = Gavel.configure().address(wrong).build();
        Gavel served = Gavel.configure().address(all).build()) {
      var error = assertThrows(RefusedException.class, () -> refused.begin(both));
      assertFalse(error.isRetryable(), error.toString());
      assertTrue(error.getMessage().contains("HTTP address"), error.toString());
      served.begin(both).close();
    }
  }

  @Test
  void eachOutcomeIsTimedAndLogged() {
    MeterRegistry registry = new SimpleMeterRegistry();
    List<String> lines = new CopyOnWriteArrayList<>();
    Logger log = Logger.getLogger("io.github.gaveltx");
    log.setLevel(Level.FINE);
    log.setFilter(line -> !lines.add(line.getMessage().replaceAll("_ms=\\d+$", "_ms=N")));
    new BootChecks().runner.withBean(MeterRegistry.class, () -> registry)
        .run(context -> {
          context.getBean(Gavel.class).addOutcomeListener((outcome, duration) -> {
            throw new IllegalStateException("this error must not reach the caller");
          });
          String id = causeEachOutcome(context);
          List<String> wanted = new ArrayList<>();
          for (String outcome : List.of("committed", "rolled_back", "heuristic", "unknown")) {
            assertEquals(1, registry.get("gavel.client.transactions").tag("outcome", outcome)
                .timer().count(), outcome);
            wanted.add("transaction ended: id=" + (wanted.isEmpty() ? id : "none")
                + " outcome=" + outcome + " duration_ms=N");
          }
          assertEquals(wanted, lines.stream().filter(line -> line.contains("outcome=")).toList());
        });
    log.setFilter(null);
    log.setLevel(null);
  }

  /** Returns the id of the committed transaction. */
  private String causeEachOutcome(ApplicationContext context) throws SQLException {
    TransactionTemplate template = BootChecks.template(context);
    JdbcTemplate bank = new JdbcTemplate(context.getBean("bank_a", DataSource.class));
    template.execute(status -> null);
    String id = template.execute(status -> {
      BootChecks.writeBoth(context, entry);
      return context.getBean(GavelJta.class).getTransaction().unwrap().id();
    });
    assertEquals("ab", where(entry));
    for (String sql : List.of("SELECT 1/0", "ROLLBACK")) {
      assertThrows(RuntimeException.class, () -> template.execute(status -> bank.update(sql)));
    }
    try (Connection other = DriverManager.getConnection(A)) {
      Statement killer = other.createStatement();
      assertThrows(HeuristicCompletionException.class, () -> template.execute(status -> {
        int session = bank.queryForObject("SELECT pg_backend_pid()", Integer.class);
        return assertDoesNotThrow(
            () -> killer.execute("SELECT pg_terminate_backend(" + session + ", 60000)"));
      }));
    }
    return id;
  }

  @Test
  void metadataHasEverySetting() throws IOException {
    Set<String> wanted = new TreeSet<>(Set.of("gavel.databases"));
    for (var setting : GavelProperties.class.getRecordComponents()) {
      wanted.add("gavel." + DataObjectPropertyName.toDashedForm(setting.getName()));
    }
    // The starter is first on the class path.
    String text = new ClassPathResource("META-INF/spring-configuration-metadata.json")
        .getContentAsString(StandardCharsets.UTF_8);
    var properties = (List<?>) JsonParserFactory.getJsonParser().parseMap(text).get("properties");
    assertEquals(List.copyOf(wanted), properties.stream().map(p -> ((Map<?, ?>) p).get("name"))
        .filter(name -> name.toString().startsWith("gavel.")).sorted().toList());
  }
}
