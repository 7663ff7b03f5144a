package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;

/**
 * Borrows a second connection from the pool of a branch. All connections of the pool may belong to
 * transactions that do the same, so a long wait is interrupted and fails the transaction.
 */
final class SecondConnection {
  private static final Duration WAIT_LIMIT = Duration.ofSeconds(5);

  private final Thread waiter = Thread.currentThread();
  private final Branch branch;
  /** The monitor guards both fields, and the interrupt. */
  private boolean isWaiting = true;
  private boolean hasInterrupted;

  private SecondConnection(Branch branch) {
    this.branch = branch;
  }

  /** The caller closes the result. The branch must have joined with a DataSource. */
  static Connection borrow(Branch branch) throws SQLException {
    branch.transaction.gate.keepSpare(branch.slot.resource());
    SecondConnection request = new SecondConnection(branch);
    Background.Task timer = branch.background.after(WAIT_LIMIT, request::giveUp);
    try {
      return ((DataSource) branch.source).getConnection();
    } catch (SQLException e) {
      branch.transaction.checkNotFailed();
      throw e;
    } finally {
      timer.cancel();
      request.end();
    }
  }

  private synchronized void giveUp() {
    if (!isWaiting) {
      return;
    }
    branch.transaction.fail(() -> Outcomes.aborted(branch.transaction.id(), branch.slot.resource()
        + ": the pool has had no free connection for " + WAIT_LIMIT.toSeconds() + " seconds, and "
        + "gavel needs a second one to see what your DataSource sets for a helper: enlarge the "
        + "pool, or put your DataSource around gavel's", "ROLLED_BACK_BY_CLIENT", "40P01"));
    hasInterrupted = !waiter.isInterrupted();
    waiter.interrupt();
  }

  private synchronized void end() {
    isWaiting = false;
    if (hasInterrupted) {
      Thread.interrupted();
    }
  }
}
