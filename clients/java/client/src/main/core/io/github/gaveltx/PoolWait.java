package io.github.gaveltx;

import java.time.Duration;

/**
 * Ends a transaction that holds rows while it waits for a connection to a database with an outage.
 * It interrupts the waiting thread. If the pool ignores that, the other branches still roll back.
 */
final class PoolWait {
  private static final Duration CHECK_INTERVAL = Duration.ofSeconds(1);

  private final Thread waiter = Thread.currentThread();
  private final Background background;
  private final Transaction transaction;
  private final Enlistment enlistment;
  private final String resource;
  /** It is null after the wait. The monitor guards it, and the interrupt. */
  private Background.Task check;
  private boolean hasInterrupted;

  PoolWait(Background background, Transaction transaction, Enlistment enlistment, String resource) {
    this.background = background;
    this.transaction = transaction;
    this.enlistment = enlistment;
    this.resource = resource;
  }

  synchronized void scheduleCheck() {
    check = background.after(CHECK_INTERVAL, () -> handleResult(enlistment.findOutage(resource)));
  }

  private synchronized void handleResult(GavelException outage) {
    if (check == null) {
      return;
    }
    if (outage == null) {
      scheduleCheck();
      return;
    }
    enlistment.recordRefusal(outage);
    transaction.failAt(resource, outage);
    hasInterrupted = !waiter.isInterrupted();
    waiter.interrupt();
  }

  /** Throws the transaction's error if the pool has only reported this object's interrupt. */
  synchronized void checkNotInterrupted() throws GavelException {
    if (hasInterrupted) {
      transaction.checkNotFailed();
    }
  }

  /** The waiting thread must call it once. It clears this object's interrupt. */
  synchronized void end() {
    check.cancel();
    check = null;
    if (hasInterrupted) {
      Thread.interrupted();
    }
  }
}
