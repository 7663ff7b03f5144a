package io.github.gaveltx;

import java.time.Duration;
import java.util.Map;
import java.util.UUID;

/**
 * A named lock that {@link Gavel#locked} holds.
 *
 * <p>This side counts the lease from before its request, and the coordinator from after it. So the
 * lock is lost here first, unless the process is paused. The token covers that case.
 */
public final class Lock {
  private static final Duration RELEASE = Duration.ofSeconds(5);

  private final Gavel gavel;
  private final String name;
  private final Duration ttl;
  private final String session = UUID.randomUUID().toString();
  private long token;
  /** The log that has granted the lock, or an empty string if its coordinator does not say. */
  String log = "";
  private Background.Task renewal;
  private volatile Deadline lease;
  private volatile boolean ended;

  Lock(Gavel gavel, String name, Duration ttl) {
    this.gavel = gavel;
    this.name = name;
    this.ttl = ttl;
  }

  /** Returns the name. */
  public String name() {
    return name;
  }

  /**
   * Returns the fencing token. Each holder has a higher one than those before. Pass it to systems
   * that gavel does not reach: they must refuse a token below the highest that they have seen.
   */
  public long token() {
    return token;
  }

  /** Reports whether the lease still runs. Long work outside transactions should check this. */
  public boolean isHeld() {
    return !ended && !lease.hasPassed();
  }

  void acquire(Duration wait) throws GavelException {
    Deadline waitEnd = Deadline.after(wait);
    Duration limit = wait.plus(gavel.connectTimeout);
    lease = Deadline.after(ttl);
    try {
      Json granted = gavel.coordinators.request(Rpc.ACQUIRE_LOCK, "",
          () -> Map.of("name", name, "session", session, "ttl", ttl, "wait", waitEnd.left()),
          limit, Deadline.after(limit));
      token = Long.parseLong(granted.get("lock").text("token"));
      log = granted.get("lock").text("logId");
      // A long wait, or the repeated answer for an earlier grant, uses up the lease.
      if (lease.left().compareTo(ttl.dividedBy(2)) < 0) {
        Deadline next = Deadline.after(ttl);
        gavel.coordinators.request(Rpc.RENEW_LOCK, "", this::renewRequest, ttl, next);
        lease = next;
      }
    } catch (GavelException e) {
      if (e.isRetryable() || Thread.currentThread().isInterrupted()) {
        release(); // The lock may have been granted.
      }
      throw e;
    }
    renewal = gavel.background.after(Duration.ZERO, this::keepLease);
  }

  private Map<String, ?> renewRequest() {
    return Map.of("name", name, "session", session, "token", token, "ttl", ttl);
  }

  private void keepLease() {
    try {
      while (isHeld()) {
        Thread.sleep(lease.left().dividedBy(3).toMillis());
        Deadline next = Deadline.after(ttl);
        // Attempts are short, because an answer may be lost with its coordinator.
        gavel.coordinators.ask(Rpc.RENEW_LOCK, this::renewRequest, ttl.dividedBy(6), lease);
        lease = next;
      }
    } catch (CallFailure e) {
      Background.LOG.log(System.Logger.Level.WARNING, "lock " + name + " is lost", e);
    } catch (InterruptedException released) {
      Thread.currentThread().interrupt();
    }
    ended = true;
  }

  void release() {
    ended = true;
    if (renewal != null) {
      renewal.interrupt();
    }
    try {
      gavel.coordinators.insist(Rpc.RELEASE_LOCK, "",
          Map.of("name", name, "session", session, "token", token),
          RELEASE, Deadline.after(RELEASE));
    } catch (CallFailure e) {
      Background.LOG.log(System.Logger.Level.WARNING,
          "lock " + name + " was not released, and ends with its lease", e);
    }
  }
}
