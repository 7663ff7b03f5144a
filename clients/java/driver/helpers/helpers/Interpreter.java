package helpers;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import org.springframework.jdbc.core.JdbcTemplate;

/** Runs the steps of one program. */
final class Interpreter {
  private static final Pattern REFERENCE = Pattern.compile("\\{(\\w+)}");
  private static final ExecutorService WORKERS = Executors.newCachedThreadPool();

  @SuppressWarnings("serial")
  private static final class Declined extends RuntimeException {}

  /** The innermost handle at each database, and the database of a directly enclosing connection. */
  private record Scope(Map<String, Bank.Handle> handles, String connectedAt) {}

  private final Application application;
  private final String library;
  private final Map<String, Map<String, String>> outcomes = new ConcurrentHashMap<>();

  Interpreter(Application application, String library) {
    this.application = application;
    this.library = library;
  }

  Map<String, Map<String, String>> run(JsonNode program) {
    // A library may connect when it starts, which must not happen in the transaction.
    program.path("databases").fieldNames()
        .forEachRemaining(at -> application.findBank(library, at));
    runSteps(program, new Scope(Map.of(), ""));
    return outcomes;
  }

  private void runSteps(JsonNode parent, Scope scope) {
    parent.path("steps").forEach(step -> runStep(step, scope));
  }

  private void runStep(JsonNode step, Scope scope) {
    String at = step.path("at").asText();
    String key = step.path("key").asText();
    switch (step.path("do").asText()) {
      case "transaction" ->
          application.runTransaction(step.path("timeout_ms").asInt(), () -> runSteps(step, scope));
      case "helper" -> {
        if (scope.connectedAt.equals(at)) {
          scope.handles.get(at).inTransaction(enter(step, scope, ""));
        } else {
          application.findBank(library, at).inTransaction(key, enter(step, scope, ""));
        }
      }
      case "connection" ->
          application.findBank(library, at).withConnection(key, enter(step, scope, at));
      case "savepoint" -> scope.handles.get(at).inSavepoint(enter(step, scope, ""));
      case "sql" -> runSql(step, scope.handles.get(at));
      case "parallel" -> runInParallel(step, scope);
      case "pause" ->
          LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(step.path("amount").asInt()));
      case "fail" -> throw new Declined();
      case "try" -> outcomes.put(step.path("name").asText(), attempt(() -> runSteps(step, scope)));
      default -> throw new AssertionError("unknown step " + step);
    }
  }

  private Consumer<Bank.Handle> enter(JsonNode step, Scope outer, String connectedAt) {
    return handle -> {
      Map<String, Bank.Handle> handles = new HashMap<>(outer.handles);
      handles.put(step.path("at").asText(), handle);
      runSteps(step, new Scope(handles, connectedAt));
    };
  }

  private void runSql(JsonNode step, Bank.Handle handle) {
    String name = step.path("name").asText();
    String text = REFERENCE.matcher(step.path("text").asText())
        .replaceAll(match -> outcomes.get(match.group(1)).get("message"));
    var jdbc = new JdbcTemplate(application.findBank(library, step.path("at").asText()).pool());
    String value = null;
    if (handle != null) {
      value = handle.run(text, !name.isEmpty());
    } else if (name.isEmpty()) {
      jdbc.execute(text);
    } else {
      value = jdbc.queryForObject(text, String.class);
    }
    if (!name.isEmpty()) {
      outcomes.put(name, Map.of("kind", "ok", "message", Objects.toString(value)));
    }
  }

  private void runInParallel(JsonNode parent, Scope scope) {
    List<Callable<Object>> tasks = new ArrayList<>();
    parent.path("steps")
        .forEach(step -> tasks.add(application.shareTransaction(() -> runStep(step, scope))));
    try {
      for (Future<Object> result : WORKERS.invokeAll(tasks)) {
        result.get();
      }
    } catch (ExecutionException | InterruptedException e) {
      throw e.getCause() instanceof RuntimeException cause ? cause : new IllegalStateException(e);
    }
  }

  private static Map<String, String> attempt(Runnable work) {
    try {
      work.run();
      return Map.of("kind", "ok");
    } catch (Declined e) {
      return Map.of("kind", "application");
    } catch (RuntimeException e) {
      List<String> causes = new ArrayList<>();
      for (Throwable cause = e; cause != null; cause = cause.getCause()) {
        causes.add(cause.toString());
      }
      return Map.of("kind", "other", "message", String.join("; ", causes));
    }
  }
}
