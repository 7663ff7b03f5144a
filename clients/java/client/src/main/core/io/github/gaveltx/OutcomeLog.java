package io.github.gaveltx;

import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BiConsumer;

/** Logs the outcome of each transaction, and passes it to listeners. Threads may share it. */
final class OutcomeLog {
  enum Outcome {
    COMMITTED, ROLLED_BACK, UNKNOWN, HEURISTIC;

    private final String label = name().toLowerCase(Locale.ROOT);

    /** Takes the error of a commit. */
    static Outcome of(GavelException error) {
      if (error instanceof HeuristicException) {
        return HEURISTIC;
      }
      return error instanceof InDoubtException ? UNKNOWN : ROLLED_BACK;
    }
  }

  final List<BiConsumer<String, Duration>> listeners = new CopyOnWriteArrayList<>();

  void record(String id, Outcome outcome, long startNanos) {
    Duration duration = Duration.ofNanos(System.nanoTime() - startNanos);
    Background.LOG.log(System.Logger.Level.DEBUG, () -> "transaction ended: id="
        + (id.isEmpty() ? "none" : id) + " outcome=" + outcome.label
        + " duration_ms=" + duration.toMillis());
    for (BiConsumer<String, Duration> listener : listeners) {
      try {
        listener.accept(outcome.label, duration);
      } catch (Throwable e) { // The caller would take the error for a rollback.
        Background.LOG.log(System.Logger.Level.WARNING, "an outcome listener failed", e);
      }
    }
  }
}
