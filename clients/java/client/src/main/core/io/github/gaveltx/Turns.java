package io.github.gaveltx;

import io.github.gaveltx.Effects.Effect;
import io.github.gaveltx.Effects.Kind;
import java.sql.SQLException;
import java.time.Duration;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;

/**
 * Replaces the locks between helpers in different threads, because a session never waits for its
 * own locks. An inner transaction takes the turn when it first locks or changes rows, and keeps the
 * turn until it ends. Such statements of other threads wait meanwhile. While a loan has configured
 * a session of MySQL, all their statements wait.
 *
 * <p>Helpers in one thread never wait. If their locks conflicted, the program would hang without
 * gavel. {@link HeldLocks} covers the statements that would not wait.
 */
final class Turns {
  private static final Duration IDLE_LIMIT = Duration.ofSeconds(5);
  /** A waiting thread notices the failure of its transaction within this time. */
  private static final long POLL_MILLIS = 100;
  private static final Set<Kind> NEEDING = EnumSet.of(Kind.LOCKS, Kind.ADVISES, Kind.CHANGES,
      Kind.DROPS, Kind.EMPTIES, Kind.FILLS, Kind.CURSOR, Kind.CONSTRAINTS, Kind.CONFIGURES);

  private record Holder(Thread thread, String text, boolean excludesAll) {}

  private final Branch branch;
  private final ReentrantLock lock = new ReentrantLock();
  private final Condition released = lock.newCondition();
  /** The key is a helper, or the thread of a statement that commits by itself without gavel. */
  private final Map<Object, Holder> holders = new HashMap<>();
  private int running;
  private long lastEndNanos = System.nanoTime();

  Turns(Branch branch) {
    this.branch = branch;
  }

  /** Runs a statement once its thread has the turn, if the statement needs it. */
  <T> T run(Helper helper, Effects effects, String text, Branch.Call<T> call) throws SQLException {
    Thread thread = Thread.currentThread();
    lock.lock();
    try {
      // A rollback to a savepoint would free the locks of other threads.
      boolean needsTurn = effects.all.stream().anyMatch(effect -> NEEDING.contains(effect.kind()))
          || Helper.isInner(helper) && effects.words.contains("savepoint");
      boolean configures = effects.has(Kind.CONFIGURES);
      awaitTurn(helper, text, needsTurn, configures);
      if (needsTurn) {
        holders.merge(findOwner(helper, effects), new Holder(thread, text, configures),
            (old, next) -> new Holder(thread, old.text, old.excludesAll || configures));
      }
      running++;
    } finally {
      lock.unlock();
    }
    try {
      return call.run();
    } finally {
      lock.lock();
      running--;
      lastEndNanos = System.nanoTime();
      holders.remove(thread);
      released.signalAll();
      lock.unlock();
    }
  }

  private static Object findOwner(Helper helper, Effects effects) {
    boolean outlastsCommit =
        effects.has(Kind.CONFIGURES) || effects.all.contains(new Effect(Kind.ADVISES, "session"));
    if (helper != null && outlastsCommit) {
      return helper.loan;
    }
    return Helper.isInner(helper) ? helper : Thread.currentThread();
  }

  /** A statement that configures the session must not overtake an admitted statement. */
  private void awaitTurn(Helper helper, String text, boolean needsTurn, boolean configures)
      throws SQLException {
    long startNanos = System.nanoTime();
    Holder holder;
    while ((holder = findRival(helper, needsTurn)) != null || configures && running > 0) {
      branch.transaction.checkOpen();
      long now = System.nanoTime();
      if (running == 0 && Math.min(now - startNanos, now - lastEndNanos) > IDLE_LIMIT.toNanos()) {
        throw branch.refuse(Helper.quote(text) + " waits for the helper that has sent "
            + Helper.quote(holder.text) + " in another thread, but that helper has been idle for "
            + IDLE_LIMIT.toSeconds() + " seconds: run the helpers one after the other");
      }
      try {
        released.await(POLL_MILLIS, TimeUnit.MILLISECONDS);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        throw new SQLException("the wait for another helper was interrupted", "57014", e);
      }
    }
  }

  /** Returns null if the statement may run. A helper may have moved to the current thread. */
  private Holder findRival(Helper helper, boolean needsTurn) {
    for (Map.Entry<Object, Holder> entry : holders.entrySet()) {
      boolean isOwn = helper != null && (entry.getKey() == helper || entry.getKey() == helper.loan);
      Holder holder = entry.getValue();
      if (!isOwn && holder.thread != Thread.currentThread() && (needsTurn || holder.excludesAll)) {
        return holder;
      }
    }
    return null;
  }

  void release(Object owner) {
    lock.lock();
    if (holders.remove(owner) != null) {
      released.signalAll();
    }
    lock.unlock();
  }
}
