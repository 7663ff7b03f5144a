package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.sql.DataSource;

/**
 * Detaches branches of a called service if they keep its pool from serving further calls. Such a
 * branch holds its connection until the caller decides, and the caller may first need another call.
 *
 * <p>A pool is stalled while it is full, has waiters, and lends nothing. That alone is no reason to
 * detach: a migration that waits for the branch stalls the pool too. So a branch is detached only
 * if its own transaction is a waiter, or if such branches may hold all connections.
 */
final class PoolStalls {
  private static final Duration CHECK_INTERVAL = Duration.ofMillis(100);
  /** The checks in a row that must find a stall, with and without a waiter of the same id. */
  private static final int OWN_CHECKS = 2;
  private static final int OTHER_CHECKS = 10;

  private static final class Usage {
    /** The ids of the waiting transactions. */
    final List<String> waiters = new ArrayList<>();
    final List<Branch> held = new ArrayList<>();
    /** The branches with a connection of the pool, if its size is unknown. */
    final Set<Branch> borrowers = new HashSet<>();
    int stalledChecks;
  }

  private final Background background;
  /** Only the pools with waiters or branches. The monitor also guards their usage. */
  private final Map<Object, Usage> pools = new IdentityHashMap<>();

  PoolStalls(Background background) {
    this.background = background;
  }

  Connection borrow(String id, DataSource source, PoolLimit limit) throws SQLException {
    Usage usage;
    synchronized (this) {
      usage = pools.computeIfAbsent(limit.pool(), pool -> new Usage());
      usage.waiters.add(id);
    }
    try {
      return source.getConnection();
    } finally {
      synchronized (this) {
        usage.waiters.remove(id);
        usage.stalledChecks = 0;
        removeIfIdle(limit, usage);
      }
    }
  }

  /** Records that a branch has borrowed or returned a connection. */
  void setBorrower(Branch branch, boolean hasConnection) {
    PoolLimit limit = branch.pool;
    if (limit == null || limit.size() > 0) {
      return;
    }
    synchronized (this) {
      Usage usage = pools.computeIfAbsent(limit.pool(), pool -> new Usage());
      if (hasConnection) {
        usage.borrowers.add(branch);
      } else {
        usage.borrowers.remove(branch);
        removeIfIdle(limit, usage);
      }
    }
  }

  /** Watches the pool of an attached branch until its decision has arrived. */
  synchronized void watch(Branch branch) {
    PoolLimit limit = branch.pool;
    if (limit == null) {
      return;
    }
    Usage usage = pools.computeIfAbsent(limit.pool(), pool -> new Usage());
    if (usage.held.isEmpty()) {
      background.after(CHECK_INTERVAL, () -> checkPool(limit, usage));
    }
    usage.held.add(branch);
  }

  private synchronized void checkPool(PoolLimit limit, Usage usage) {
    usage.held.removeIf(branch -> !branch.isAwaitingDecision());
    boolean isStalled = !usage.held.isEmpty() && limit.isExhausted(!usage.waiters.isEmpty());
    usage.stalledChecks = isStalled ? usage.stalledChecks + 1 : 0;
    int size = Math.max(limit.size(), usage.borrowers.size());
    boolean holdAll = usage.stalledChecks >= OTHER_CHECKS && usage.held.size() >= size;
    for (Branch branch : usage.held) {
      if (holdAll
          || usage.stalledChecks >= OWN_CHECKS && usage.waiters.contains(branch.transaction.id())) {
        background.run(() -> detachBranch(branch));
      }
    }
    if (!usage.held.isEmpty()) {
      background.after(CHECK_INTERVAL, () -> checkPool(limit, usage));
    }
    removeIfIdle(limit, usage);
  }

  private static void detachBranch(Branch branch) {
    branch.warn("is closed before the decision, because its pool is exhausted: enlarge the pool",
        null);
    branch.endAttached(Branch.End.DETACH);
  }

  private void removeIfIdle(PoolLimit limit, Usage usage) {
    if (usage.waiters.isEmpty() && usage.held.isEmpty() && usage.borrowers.isEmpty()) {
      pools.remove(limit.pool());
    }
  }
}
