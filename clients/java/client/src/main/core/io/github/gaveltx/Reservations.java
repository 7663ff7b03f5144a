package io.github.gaveltx;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Gets prepared names for branches that may stay alone. XA START needs the name before it is known
 * whether a second resource will join. A lone branch commits in one phase, and its transaction at
 * the coordinator is then used again, or ends in the background. Threads may share this object.
 */
final class Reservations {
  private static final Duration ATTEMPT = Duration.ofSeconds(2);
  /** It is enough to replace a dead connection, or to skip a standby. */
  private static final Duration RETRY_PERIOD = Duration.ofMillis(250);
  private static final Duration PROBE_PAUSE = Duration.ofMillis(100);
  /** The probes stop this long after the last transaction. */
  private static final Duration PROBE_PERIOD = Duration.ofMinutes(1);
  /** Any other reason concerns only one resource or one request. */
  private static final Set<String> NOT_SERVING = Set.of("", "STANDBY", "FENCED");

  /**
   * A transaction of the coordinator whose id the program has not seen.
   *
   * @param prefetched is null if the transaction was begun by a call
   * @param prefetchEpoch is null unless the client is busy
   */
  record Reservation(Prefetcher.Key key, Json begun, Prefetcher.Entry prefetched,
      Coordinators.Epoch prefetchEpoch) {
    Slot slot() {
      return begun.list("branches").stream().map(branch -> Slot.of(branch, false))
          .filter(slot -> key.resources().contains(slot.resource())).findAny().orElseThrow();
    }
  }

  private final Gavel gavel;
  /** While it is set, only the probes wait for the coordinator. */
  private final AtomicBoolean isUnreachable = new AtomicBoolean();
  private volatile Deadline probeUntil;

  Reservations(Gavel gavel) {
    this.gavel = gavel;
  }

  /** Returns the error for work that needs a name, after {@link #reserve} has returned null. */
  static RefusedException refuseWithoutName(String what) {
    Attempt.requireCoordinator();
    return new RefusedException("the transaction began while no coordinator was available, so it "
        + "cannot " + what + ": retry the transaction", "", "08001", true);
  }

  /** Returns null if no coordinator can begin a transaction now. */
  Reservation reserve(Prefetcher.Key key, Deadline deadline) throws GavelException {
    Coordinators.Epoch epoch = gavel.coordinators.epoch();
    Prefetcher.Entry prefetched = gavel.prefetcher.take(key, epoch);
    boolean isBusy = gavel.prefetcher.recordBegin(key) || prefetched != null;
    Json begun = prefetched != null ? prefetched.response() : sendBegin(key, deadline);
    return begun == null ? null : new Reservation(key, begun, prefetched, isBusy ? epoch : null);
  }

  private Json sendBegin(Prefetcher.Key key, Deadline deadline) throws GavelException {
    probeUntil = Deadline.after(PROBE_PERIOD);
    if (isUnreachable.get()) {
      return null;
    }
    Duration half = deadline.left().dividedBy(2);
    try {
      return gavel.coordinators.request(Rpc.BEGIN, "",
          () -> Map.of("resources", key.resources(), "timeout", deadline.left()),
          half.compareTo(ATTEMPT) < 0 ? half : ATTEMPT, Deadline.after(RETRY_PERIOD), true);
    } catch (GavelException e) {
      // An ordinary transaction would bypass the drain of a resource.
      if (!e.isRetryable() || e.reason().equals("RESOURCE_UNAVAILABLE")) {
        throw e;
      }
      if (NOT_SERVING.contains(e.reason()) && isUnreachable.compareAndSet(false, true)) {
        Background.LOG.log(System.Logger.Level.WARNING,
            "no coordinator is available, so a transaction can use only one database", e);
        gavel.background.run(this::probeCoordinator);
      }
      return null;
    }
  }

  private void probeCoordinator() {
    boolean isStillDown = false;
    try {
      gavel.coordinators.ping(ATTEMPT);
    } catch (GavelException e) {
      // The next Begin reports a lasting error.
      isStillDown = e.isRetryable() && !probeUntil.hasPassed() && !gavel.background.isClosed();
    } finally {
      isUnreachable.set(isStillDown);
    }
    if (isStillDown) {
      gavel.background.after(PROBE_PAUSE, this::probeCoordinator);
    }
  }

  /** Ends the reservation of a branch that has committed in one phase. */
  void commit(Reservation used, boolean canReuseName) {
    if (canReuseName && used.prefetched != null && gavel.prefetcher.putBack(used.prefetched)) {
      gavel.reporter.countLocalCommit();
      return;
    }
    // No branch needs phase two.
    List<?> votes = used.begun.list("branches").stream()
        .map(branch -> Map.of("branch", branch.text("branch"), "vote", "VOTE_READ_ONLY")).toList();
    Map<String, ?> request =
        Map.of("transactionId", used.begun.text("transactionId"), "votes", votes, "complete", true);
    endInBackground(() -> gavel.prefetcher.commit(
        request, used.key, used.prefetchEpoch, ATTEMPT, Deadline.after(Duration.ZERO)));
  }

  /** Also removes a branch that a crash during its commit has left prepared. */
  void rollBack(Reservation used, String reason) {
    endInBackground(() -> gavel.coordinators.notifyOnce(Rpc.ROLLBACK,
        Map.of("transactionId", used.begun.text("transactionId"), "reason", reason), ATTEMPT));
  }

  private interface Ending {
    void send() throws CallFailure;
  }

  private void endInBackground(Ending ending) {
    gavel.prefetcher.endInBackground(() -> {
      try {
        ending.send();
      } catch (CallFailure e) {
        Background.LOG.log(System.Logger.Level.DEBUG,
            "the name of a lone branch was not returned, and expires at its timeout", e);
      }
    });
  }
}
