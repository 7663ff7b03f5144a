package checks;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import io.github.gaveltx.Gavel;
import io.github.gaveltx.Options;
import jakarta.persistence.EntityManagerFactory;
import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Test;
import org.postgresql.util.PSQLException;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/** A request whose connection to a database or a coordinator is cut gets status 500. */
final class DisconnectChecks extends Checks {
  @RestController
  static class Unhandled {
    static volatile Callable<?> work;

    @PostMapping("/work")
    void runWork() throws Exception {
      work.call();
    }
  }

  @RestController
  @RequestMapping("/rethrown")
  static class Rethrowing extends Unhandled {
    @ExceptionHandler
    void rethrowError(Exception error) throws Exception {
      throw error;
    }
  }

  @RestController
  @RequestMapping("/status")
  static class WithStatus extends Unhandled {
    @ExceptionHandler
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void setStatus(Exception error) {}
  }

  @RestController
  @RequestMapping("/body")
  static class WithBody extends Unhandled {
    @ExceptionHandler
    String describeError(Exception error) {
      return "failed";
    }
  }

  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final List<ServerSocket> relays = new ArrayList<>();
  /** The relays close a connection instead of the response to this text. */
  private volatile String trigger;
  private volatile boolean hasCut;

  @AfterAll
  void stopRelays() throws IOException {
    for (ServerSocket relay : relays) {
      relay.close();
    }
    threads.shutdown();
  }

  /** Returns the URLs, each with the port of a new relay. */
  private String startRelays(String urls) throws IOException {
    String relayed = urls;
    for (Matcher at = Pattern.compile("//([\\w.]+):(\\d+)").matcher(urls); at.find(); ) {
      String host = at.group(1);
      int port = Integer.parseInt(at.group(2));
      ServerSocket relay = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
      relays.add(relay);
      relayed = relayed.replace(at.group(), "//127.0.0.1:" + relay.getLocalPort());
      threads.submit(() -> {
        while (true) { // The close of the relay ends the loop.
          relayConnection(relay.accept(), new Socket(host, port));
        }
      });
    }
    return relayed;
  }

  private void relayConnection(Socket client, Socket server) {
    AtomicBoolean isTriggered = new AtomicBoolean();
    threads.submit(() -> copyWhile(client, server, request -> {
      if (trigger != null && request.contains(trigger)) {
        isTriggered.set(true);
        hasCut = true;
      }
      return true;
    }));
    threads.submit(() -> copyWhile(server, client, response -> !isTriggered.get()));
  }

  private static Void copyWhile(Socket from, Socket to, Predicate<String> isPassed)
      throws IOException {
    try (from; to) {
      byte[] bytes = new byte[1 << 16];
      for (int n; (n = from.getInputStream().read(bytes)) > 0
          && isPassed.test(new String(bytes, 0, n, StandardCharsets.ISO_8859_1)); ) {
        to.getOutputStream().write(bytes, 0, n);
      }
    }
    return null;
  }

  private static int postRequest(String url) {
    return RestClient.create().post().uri(url)
        .exchange((request, response) -> response.getStatusCode().value());
  }

  @Test
  void statementThrowsTheDriversException() throws IOException {
    DataSource bank = new DriverManagerDataSource(startRelays(A) + "&sslmode=disable");
    trigger = "DELETE"; // An error of the first statement also fails the branch's opening.
    try (Gavel gavel = Gavel.connect()) {
      PSQLException error = assertThrows(PSQLException.class,
          () -> gavel.transaction(Options.over(), tx -> {
            Connection connection = tx.join("bank_a", bank);
            write(connection, entry);
            return connection.createStatement().execute("DELETE FROM public.ledger WHERE false");
          }));
      assertInstanceOf(EOFException.class, error.getCause());
    } finally {
      trigger = null;
    }
  }

  @Test
  void cutConnectionGivesStatus500() throws IOException {
    String bank = startRelays(A) + "&prepareThreshold=0&sslmode=disable";
    try (var context = new SpringApplication(Application.class, Unhandled.class, Rethrowing.class,
            WithStatus.class, WithBody.class)
        .run("--spring.config.name=checks", "--server.address=127.0.0.1", "--server.port=0",
            "--spring.datasource.url=" + bank + "&currentSchema=${SCHEMA}",
            "--gavel.address=" + startRelays(System.getenv("GAVEL_URL")),
            "--gavel.patience=1s", "--gavel.connect-timeout=1s")) {
      String url = "http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port");
      List<String> wrong = new ArrayList<>();
      for (String text : List.of("POST", "INSERT", "DELETE", "COMMIT", "PREPARE TR", "/Commit")) {
        trigger = text;
        listPrograms(context, bank, !text.equals("COMMIT")).forEach((name, program) -> {
          for (String path : List.of("/work", "/rethrown/work")) {
            context.getBean("dataSource", HikariDataSource.class).getHikariPoolMXBean()
                .softEvictConnections();
            Unhandled.work = program;
            hasCut = false;
            chooseEntry();
            int status = postRequest(url + path);
            if (status != 500 || !hasCut) {
              wrong.add(text + " " + name + " " + path + ": " + status + ", cut " + hasCut);
            }
          }
        });
      }
      assertEquals(List.of(), wrong);
      trigger = "DELETE";
      Unhandled.work = listPrograms(context, bank, false).get("block");
      assertEquals(503, postRequest(url + "/status/work"));
      assertEquals(200, postRequest(url + "/body/work"));
    } finally {
      trigger = null;
    }
  }

  private Map<String, Callable<?>> listPrograms(
      ApplicationContext context, String bank, boolean usesBoth) {
    String insert = "INSERT INTO public.ledger VALUES (?)";
    String delete = "DELETE FROM public.ledger WHERE false";
    var jdbc = context.getBean(JdbcTemplate.class);
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    var second = new JdbcTemplate(context.getBean("bank_b", DataSource.class));
    var entities = SharedEntityManagerCreator
        .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
    return Map.of(
        "block", () -> context.getBean(Gavel.class).transaction(Options.over(), tx -> {
          Connection first = tx.join("bank_a", new DriverManagerDataSource(bank));
          return write(first, entry) + first.createStatement().executeUpdate(delete)
              + (usesBoth ? write(tx.join("bank_b", new DriverManagerDataSource(B)), entry) : 0);
        }),
        "JdbcTemplate", () -> template.execute(status -> jdbc.update(insert, entry)
            + jdbc.update(delete) + (usesBoth ? second.update(insert, entry) : 0)),
        "JPA", () -> template.execute(status ->
            entities.createNativeQuery(insert).setParameter(1, entry).executeUpdate()
                + entities.createNativeQuery(delete).executeUpdate()
                + (usesBoth ? second.update(insert, entry) : 0)));
  }
}
