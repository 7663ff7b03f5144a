package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Saves a busy client the call of BeginTransaction. A commit asks for the next transaction in a
 * header. An unused transaction is returned when it expires or the JVM exits. Threads may share the
 * prefetcher.
 */
final class Prefetcher {
  /** A transaction from before a takeover can only roll back, so none is kept for long. */
  private static final Duration TTL = Duration.ofMillis(200);
  private static final Duration RETURN_TIMEOUT = Duration.ofSeconds(1);
  private static final int MAX_KEYS = 64;
  private static final int MAX_HEADER_BYTES = 1024;

  /** The request of BeginTransaction. */
  record Key(List<String> resources, Duration timeout) {}

  /** A request for the next transaction. */
  record Order(Key key, Coordinators.Epoch epoch, Deadline expiry) {
    /** Returns the line of the header. The names of resources are ASCII. */
    String header() {
      String request =
          Json.write(Map.of("resources", key.resources(), "timeout", key.timeout().plus(TTL)));
      return request.length() > MAX_HEADER_BYTES ? "" : "Gavel-Next-Begin: " + request + "\r\n";
    }

    /** Additional branches do no harm: they vote read-only if they stay unused. */
    boolean canServe(Key wanted, Coordinators.Epoch now) {
      return !expiry.hasPassed() && epoch.equals(now) && key.timeout().equals(wanted.timeout())
          && key.resources().containsAll(wanted.resources());
    }
  }

  /** A response of BeginTransaction. */
  record Entry(Order order, Json response) {}

  private final Coordinators coordinators;
  private final Background background;
  private final Thread exitHook = new Thread(this::finishBeforeExit, "gavel-exit");
  private final Set<CompletableFuture<Void>> calls = ConcurrentHashMap.newKeySet();

  /** The newest entry is first. The monitor guards this field and the next three. */
  private final Deque<Entry> entries = new ArrayDeque<>();
  private final Map<Key, Deadline> busyUntil = new HashMap<>();
  /** A sweep is scheduled, and the exit hook is registered. */
  private boolean isSweeping;
  /** The last commit took longer than the TTL. */
  private boolean wasCommitSlow;

  Prefetcher(Coordinators coordinators, Background background) {
    this.coordinators = coordinators;
    this.background = background;
  }

  /** Records a Begin, and reports whether an equal one came shortly before. */
  synchronized boolean recordBegin(Key key) {
    if (busyUntil.size() > MAX_KEYS) {
      busyUntil.clear();
    }
    Deadline previous = busyUntil.put(key, Deadline.after(TTL));
    return previous != null && !previous.hasPassed();
  }

  /** Returns null if no transaction fits. */
  synchronized Entry take(Key key, Coordinators.Epoch epoch) {
    for (Iterator<Entry> all = entries.iterator(); all.hasNext(); ) {
      Entry entry = all.next();
      if (entry.order().canServe(key, epoch)) {
        all.remove();
        return entry;
      }
    }
    return null;
  }

  /** Sends a commit. Unless the epoch is null, it also requests the next transaction. */
  Json commit(Map<String, ?> request, Key next, Coordinators.Epoch epoch, Duration attempt,
      Deadline end) throws CallFailure {
    Order order = epoch == null ? null : order(next, epoch);
    long sentAt = System.nanoTime();
    Json response =
        coordinators.insist(Rpc.COMMIT, order == null ? "" : order.header(), request, attempt, end);
    recordCommit(Duration.ofNanos(System.nanoTime() - sentAt));
    if (order != null) {
      put(order, response.get("next"));
    }
    return response;
  }

  /**
   * Call it directly before the commit, because the coordinator's timeout starts then. Returns null
   * after a slow commit: the transaction would arrive expired, and returning it adds load.
   */
  private synchronized Order order(Key key, Coordinators.Epoch epoch) {
    return wasCommitSlow ? null : new Order(key, epoch, Deadline.after(TTL));
  }

  private synchronized void recordCommit(Duration duration) {
    wasCommitSlow = duration.compareTo(TTL) >= 0;
  }

  /** Keeps the transaction that came with a commit. Any other value is ignored. */
  private synchronized void put(Order order, Json response) {
    if (!Rpc.BEGIN.isValid(response)) {
      return;
    }
    entries.push(new Entry(order, response));
    startSweeping();
  }

  /** Keeps a transaction for another use, unless it expires soon. Reports whether it is kept. */
  boolean putBack(Entry entry) {
    boolean isFresh = entry.order().expiry().left().compareTo(TTL.dividedBy(2)) > 0;
    if (isFresh) {
      put(entry.order(), entry.response());
    }
    return isFresh;
  }

  /** Makes a short call that ends a transaction. An exit of the JVM waits for the call. */
  void endInBackground(Runnable call) {
    CompletableFuture<Void> done = new CompletableFuture<>();
    calls.add(done);
    startSweeping();
    background.run(() -> {
      try {
        call.run();
      } finally {
        calls.remove(done);
        done.complete(null);
      }
    });
  }

  void finishBeforeExit() {
    List.copyOf(calls).forEach(CompletableFuture::join);
    returnUnused(true);
  }

  private synchronized void startSweeping() {
    if (!isSweeping) {
      setSweeping(true);
      background.after(TTL, this::sweepExpired);
    }
  }

  private void sweepExpired() {
    returnUnused(false);
    synchronized (this) {
      if (entries.isEmpty() && calls.isEmpty()) {
        setSweeping(false);
      } else {
        background.after(TTL, this::sweepExpired);
      }
    }
  }

  /** A permanent hook would keep an abandoned client and its class loader in memory. */
  private void setSweeping(boolean value) {
    isSweeping = value;
    try {
      if (value) {
        Runtime.getRuntime().addShutdownHook(exitHook);
      } else {
        Runtime.getRuntime().removeShutdownHook(exitHook);
      }
    } catch (IllegalStateException exiting) {
      background.run(() -> returnUnused(true));
    }
  }

  private void returnUnused(boolean isExiting) {
    List<Entry> unused = new ArrayList<>();
    synchronized (this) {
      while (!entries.isEmpty() && (isExiting || entries.getLast().order().expiry().hasPassed())) {
        unused.add(entries.removeLast());
      }
    }
    Deadline end = Deadline.after(RETURN_TIMEOUT);
    for (Entry entry : unused) {
      String id = entry.response().text("transactionId");
      try {
        coordinators.notifyOnce(
            Rpc.ROLLBACK, Map.of("transactionId", id, "unused", true), end.left());
      } catch (CallFailure e) {
        Background.LOG.log(System.Logger.Level.DEBUG,
            "unused transaction " + id + " was not returned, and ends at its timeout", e);
      }
    }
  }
}
