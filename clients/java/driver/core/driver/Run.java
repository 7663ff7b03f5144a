package driver;

import java.io.InputStream;
import java.net.URI;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.FutureTask;

/** One program while it runs. */
final class Run {
  /** The kind of each exception, by its simple name. */
  private static final Map<String, String> KINDS = Map.of("ApplicationError", "application",
      "RefusedException", "refused", "AbortedException", "aborted", "InDoubtException", "in_doubt",
      "HeuristicException", "heuristic", "CommittedException", "committed",
      "LockHeldException", "lock_held", "LockLostException", "lock_lost");

  private static final class ApplicationError extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  private final Library library;
  private final Map<String, Map<String, Object>> outcomes = new ConcurrentHashMap<>();
  private final Queue<FutureTask<Void>> spawned = new ConcurrentLinkedQueue<>();

  Run(Library library) {
    this.library = library;
  }

  Map<String, Map<String, Object>> run(List<Step> steps) throws Exception {
    for (Step step : steps) {
      run(step, null);
    }
    while (!spawned.isEmpty()) {
      spawned.remove().get();
    }
    return outcomes;
  }

  void run(Step step, Work work) throws Exception {
    Library.Body inner = innerWork -> {
      for (Step next : step.steps()) {
        run(next, innerWork);
      }
    };
    switch (step.text("do")) {
      case "transaction" -> library.transaction(step, inner);
      case "local" -> library.local(step.at(), inner);
      case "locked" -> library.locked(step, token -> {
        outcomes.put("token", Map.of("kind", "ok", "message", Long.toString(token)));
        inner.run(work);
      });
      case "try" -> attempt(step.text("name"), inner, work);
      case "add" -> work.add(step.at(), step.text("account"), step.number("amount"));
      case "sql" -> work.sql(step.at(), step.text("text"));
      case "fail" -> throw new ApplicationError();
      case "call" -> call(step.text("url"));
      case "commit" -> work.commit(step.at());
      case "rollback" -> work.rollback(step.at());
      case "nested" -> work.nested(step.at(), inner);
      case "spawn" -> spawn(inner, work.forOtherThread());
      case "before_commit" -> work.hook(true, inner);
      case "after_commit" -> work.hook(false, inner);
      case "join" -> work.join(step.at());
      case "execute" -> library.execute(step);
      case "autocommit" -> library.autocommit(step.at(), step.text("text"));
      case "publish" -> work.publish(step);
      case "request" -> library.request(step.text("url"), step.text("payload"));
      case "serve" -> outcomes.put("url", Map.of("kind", "ok", "message", library.serve()));
      default -> throw new AssertionError("unknown step " + step);
    }
  }

  private static void call(String url) throws Exception {
    try (InputStream answer = URI.create(url).toURL().openStream()) {
      answer.readAllBytes();
    }
  }

  private void spawn(Library.Body body, Work work) {
    FutureTask<Void> task = new FutureTask<>(() -> {
      body.run(work);
      return null;
    });
    spawned.add(task);
    new Thread(task).start();
  }

  private void attempt(String name, Library.Body body, Work work) {
    try {
      body.run(work);
      outcomes.put(name, Map.of("kind", "ok"));
    } catch (Exception e) {
      outcomes.put(name, Map.of("kind", kind(e), "sqlstate", sqlState(e),
          "retryable", library.isRetryable(e), "message", messages(e),
          "wait_sql", library.waitSql(e)));
    }
  }

  private static String kind(Throwable error) {
    if (error == null) {
      return "other";
    }
    // That is where try-with-resources puts the error of close.
    for (Throwable suppressed : error.getSuppressed()) {
      if (kind(suppressed).equals("heuristic")) {
        return "heuristic";
      }
    }
    String kind = KINDS.getOrDefault(error.getClass().getSimpleName(),
        KINDS.get(error.getClass().getSuperclass().getSimpleName()));
    return kind == null ? kind(error.getCause()) : kind;
  }

  private static String sqlState(Throwable error) {
    if (error instanceof SQLException sql && sql.getSQLState() != null) {
      return sql.getSQLState();
    }
    return error == null ? "" : sqlState(error.getCause());
  }

  private static String messages(Throwable error) {
    return error + (error.getCause() == null ? "" : "; " + messages(error.getCause()));
  }
}
