package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Reports the transactions that the error of a database has ended. It sends counts in the
 * background, one batch at a time and at most once. Threads may share it.
 */
final class FailureReporter {
  private static final Duration DELAY = Duration.ofSeconds(1);
  private static final Duration TIMEOUT = Duration.ofSeconds(2);
  /** Local commits are reported for this long after a failure, so an incident can end. */
  private static final Duration WINDOW = Duration.ofMinutes(1);
  private static final int MAX_KEYS = 64;

  private record Counts(int all, int begun) {
    Counts plus(Counts other) {
      return new Counts(all + other.all, begun + other.begun);
    }
  }

  private final Coordinators coordinators;
  private final Background background;
  private volatile Deadline windowEnd = Deadline.after(Duration.ZERO);

  /** The monitor guards this field and the next two. It is never held during a request. */
  private final Map<DatabaseFailure, Counts> batch = new HashMap<>();
  private int localCommits;
  /** A request is scheduled or running. */
  private boolean isSending;

  FailureReporter(Coordinators coordinators, Background background) {
    this.coordinators = coordinators;
    this.background = background;
  }

  void countLocalCommit() {
    if (!windowEnd.hasPassed()) {
      synchronized (this) {
        localCommits++;
        if (!isSending) {
          scheduleBatch();
        }
      }
    }
  }

  synchronized void countFailure(DatabaseFailure failure, boolean hasId) {
    windowEnd = Deadline.after(WINDOW);
    if (batch.size() < MAX_KEYS || batch.containsKey(failure)) {
      batch.merge(failure, new Counts(1, hasId ? 1 : 0), Counts::plus);
    }
    if (!isSending) {
      scheduleBatch();
    }
  }

  private synchronized void scheduleBatch() {
    isSending = !batch.isEmpty() || localCommits > 0;
    if (isSending) {
      background.after(DELAY, this::sendBatch);
    }
  }

  private void sendBatch() {
    try {
      coordinators.notifyOwner(Rpc.REPORT_FAILURES, takeBatch(), Deadline.after(TIMEOUT));
    } catch (CallFailure e) {
      Background.LOG.log(System.Logger.Level.DEBUG, "a failure report was dropped", e);
    } finally {
      scheduleBatch();
    }
  }

  private synchronized Map<String, ?> takeBatch() {
    List<Map<String, ?>> failures = new ArrayList<>();
    batch.forEach((failure, counts) -> {
      Map<String, Object> entry = new HashMap<>(
          Map.of("resource", failure.resource(), "count", counts.all(), "begun", counts.begun()));
      if (!failure.sqlState().isEmpty()) {
        entry.put("sqlstate", failure.sqlState());
      }
      failures.add(entry);
    });
    Map<String, ?> request = Map.of("failures", failures, "localCommits", localCommits);
    batch.clear();
    localCommits = 0;
    return request;
  }
}
