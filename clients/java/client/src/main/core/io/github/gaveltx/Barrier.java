package io.github.gaveltx;

import java.util.List;

/**
 * Read committed over databases, for one branch: a statement waits for the commits that its
 * transaction has seen at the other databases. Any thread may use it.
 */
final class Barrier {
  static final String OTHER_LEVEL = "global isolation runs each branch at READ COMMITTED, and "
      + "another level is set: remove that, or set the global isolation to none";

  /** Those of the transaction. The list guards itself and the fields of its members. */
  private final List<Barrier> all;
  private int running;
  private long ended;
  /** How many statements the other branches had ended before the last wait. */
  private long passedAt;

  /** Asks the coordinator. */
  interface Wait {
    void run() throws GavelException;
  }

  Barrier(List<Barrier> all) {
    this.all = all;
    synchronized (all) {
      all.add(this);
    }
  }

  /** Waits if another branch has worked since the last wait. */
  void pass(Wait wait) throws GavelException {
    long progress = 0;
    synchronized (all) {
      boolean isBusy = false;
      for (Barrier other : all) {
        if (other != this) {
          progress += other.ended;
          isBusy |= other.running > 0;
        }
      }
      if (!isBusy && progress <= passedAt) {
        return;
      }
    }
    wait.run();
    synchronized (all) {
      passedAt = Math.max(passedAt, progress);
    }
  }

  void beginStatement() {
    synchronized (all) {
      running++;
    }
  }

  void endStatement() {
    synchronized (all) {
      running--;
      ended++;
    }
  }
}
