package io.github.gaveltx;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Shows the coordinator that this process lives, and finds the calls whose connections are dead.
 * It makes one KeepAlive call after another, unless the client is idle. Threads may share it.
 */
final class KeepAlive {
  /** How long the coordinator holds a call. */
  private static final String WAIT = "1s";
  private static final Duration OVERLAP_AFTER = Duration.ofMillis(500);
  private static final Duration TIMEOUT = Duration.ofSeconds(2);
  private static final long PAUSE_MILLIS = 250;
  /** The age at which the client asks about an attempt. */
  private static final Duration OVERDUE = Duration.ofMillis(500);
  /** How long a transaction counts as open after a failed attempt to end it. */
  private static final Duration RETRY_PERIOD = Duration.ofSeconds(5);
  private static final int MAX_CALLS = 1000;
  private static final Pattern SECONDS = Pattern.compile("(\\d{1,9})(?:\\.\\d+)?s");

  /** The index may exceed the number of coordinators. A null token is read from its supplier. */
  record Route(int index, String token) {}

  /** Calls KeepAlive. */
  interface Sender {
    Json send(Route route, Map<String, ?> request, Duration limit)
        throws CallFailure, InterruptedException;
  }

  /** One attempt of a call. */
  static final class Attempt {
    private HttpConnection connection;
    private volatile boolean canAbandon;
    private final Deadline due = Deadline.after(OVERDUE);
    private String number;
    private boolean isAbsent;

    Attempt(boolean canAbandon) {
      this.canAbandon = canAbandon;
    }

    /** Takes null when the response starts. */
    synchronized void setConnection(HttpConnection waiting) {
      connection = waiting;
    }

    private synchronized void abandon() {
      if (connection != null) {
        canAbandon = false;
        connection.close();
      }
    }

    /** A call abandons at most one attempt. A slow proxy could make every attempt look lost. */
    Attempt next() {
      return new Attempt(canAbandon);
    }
  }

  private record Work(Route route, List<Attempt> overdue) {}

  private final String id = UUID.randomUUID().toString();
  private final Sender sender;
  private final Background background;

  // The monitor of this object guards the following fields.
  private final Map<String, Deadline> openTransactions = new HashMap<>();
  private final Set<Attempt> attempts = new HashSet<>();
  /** It comes from the last successful call, and is null if KeepAlive is not available there. */
  private Route route;
  private long count;
  /** It is set by each Begin, and bridges the gaps between the transactions of a busy client. */
  private boolean wasUsed;
  private boolean isRunning;

  KeepAlive(Sender sender, Background background) {
    this.sender = sender;
    this.background = background;
  }

  /** Returns the attempt's header line. */
  synchronized String startAttempt(Attempt attempt) {
    attempt.number = Long.toString(count++);
    if (attempt.canAbandon && route != null) {
      attempts.add(attempt);
      ensureThread();
    }
    return "Gavel-Call: " + id + "/" + attempt.number + "\r\n";
  }

  /** Takes the id of the transaction that the attempt has tried to end, or "". */
  synchronized void endAttempt(Attempt attempt, String endedId) {
    attempts.remove(attempt);
    openTransactions.replace(endedId, Deadline.after(RETRY_PERIOD));
  }

  synchronized void recordSuccess(Route to, String endedId, Json begun) {
    route = to;
    openTransactions.remove(endedId);
    Matcher seconds = SECONDS.matcher(begun.text("timeout"));
    if (to != null && seconds.matches()) {
      Duration timeout = Duration.ofSeconds(Long.parseLong(seconds.group(1)) + 1);
      openTransactions.put(begun.text("transactionId"), Deadline.after(timeout));
      wasUsed = true;
      notifyAll();
      ensureThread();
    }
  }

  /** Makes no further call unless a transaction is open. The current call ends within a second. */
  synchronized void stopIfIdle() {
    wasUsed = false;
    notifyAll();
  }

  private void ensureThread() {
    if (!isRunning) {
      background.run(this::run);
      isRunning = true;
    }
  }

  private void run() {
    try {
      int failures = 0;
      for (Work work; (work = awaitWork()) != null; ) {
        List<String> absent = List.of();
        Background.Task overlap = scheduleOverlap(work.route());
        try {
          List<String> calls = work.overdue().stream().map(attempt -> attempt.number).toList();
          Map<String, ?> request = Map.of("client", id, "wait", WAIT, "calls", calls);
          absent = sender.send(work.route(), request, TIMEOUT).texts("absentCalls");
          failures = 0;
        } catch (CallFailure | RuntimeException e) {
          Background.LOG.log(System.Logger.Level.DEBUG, "a KeepAlive call failed", e);
          changeRoute(work.route(), ++failures, e instanceof CallFailure f && f.isFinal());
        }
        overlap.cancel();
        abandonAbsent(work.overdue(), absent);
        if (!absent.isEmpty() || failures > 1) {
          Thread.sleep(PAUSE_MILLIS);
        }
      }
    } catch (InterruptedException e) {
      synchronized (this) {
        isRunning = false;
      }
      Thread.currentThread().interrupt();
    }
  }

  /** Without a second call, a kill between two calls would break no call. */
  private Background.Task scheduleOverlap(Route to) {
    return background.after(OVERLAP_AFTER, () -> {
      try {
        if (!background.isClosed()) {
          sender.send(to, Map.of("client", id, "wait", WAIT), TIMEOUT);
        }
      } catch (CallFailure e) {
        Background.LOG.log(System.Logger.Level.DEBUG, "a KeepAlive call failed", e);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    });
  }

  /** Waits until a call is needed. After null, the thread must end. */
  private synchronized Work awaitWork() throws InterruptedException {
    for (boolean hasWaited = false; ; hasWaited = true) {
      openTransactions.values().removeIf(Deadline::hasPassed);
      List<Attempt> overdue =
          attempts.stream().filter(attempt -> attempt.due.hasPassed()).limit(MAX_CALLS).toList();
      if (route != null && (wasUsed || !openTransactions.isEmpty() || !overdue.isEmpty())) {
        wasUsed = false;
        return new Work(route, overdue);
      }
      if ((hasWaited || background.isClosed()) && attempts.isEmpty()) {
        isRunning = false;
        return null;
      }
      wait(PAUSE_MILLIS);
    }
  }

  private synchronized void changeRoute(Route failed, int failures, boolean isRefused) {
    if (failed.equals(route)) {
      // After one broken connection, the same coordinator must receive the next call in time.
      route = new Route(failed.index() + (failures > 1 ? 1 : 0), isRefused ? null : failed.token());
    }
  }

  /** Abandons an attempt at its second absence in a row. At the first, a response may be near. */
  private synchronized void abandonAbsent(List<Attempt> overdue, List<String> absent) {
    for (Attempt attempt : overdue) {
      boolean wasAbsent = attempt.isAbsent;
      attempt.isAbsent = absent.contains(attempt.number);
      if (wasAbsent && attempt.isAbsent && attempts.remove(attempt)) {
        attempt.abandon();
      }
    }
  }
}
