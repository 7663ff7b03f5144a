package io.github.gaveltx;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BiPredicate;
import java.util.function.Predicate;
import java.util.stream.Stream;

/**
 * Keeps the transactions of one client from deadlocking on connection pools. Each request for a
 * connection passes the gate before it goes to its pool. docs/internals/pools.md has the rules,
 * which all four clients share. The gate's monitor also guards its users and pools.
 */
final class PoolGate {
  /** For this long, names alone can keep a request from a free connection. */
  private static final long OVERDUE_NANOS = TimeUnit.SECONDS.toNanos(1);
  /** Limits {@link History#unused}. Above half of it, names count as mostly unused. */
  private static final int MAX_UNUSED = 16;
  /** It is subtracted from {@link History#unused} for a user without an unused name. */
  private static final int USED_WEIGHT = 3;

  /** The gate's record of one resource. It outlasts the requests. */
  private static final class History {
    /** The resources that a transaction has requested while it held this resource. */
    final Set<String> next = new HashSet<>();
    /** Counts the recent users that started here and left a name unused. */
    int unused;
    boolean hasReportedNesting;
    boolean needsSpare;

    void recordUse(User user) {
      int change = user.names.isEmpty() ? -USED_WEIGHT : 1;
      unused = Math.min(Math.max(unused + change, 0), MAX_UNUSED);
    }
  }

  private static final class Pool {
    final Set<User> users = new LinkedHashSet<>();
    String resource;
    PoolLimit limit;
    History history;
    /** A user of another pool has requested this pool since it was last idle. */
    boolean wasSecond;
    /** The limit leaves one connection free. */
    boolean hasSpare;

    boolean isFull() {
      return limit.size() > 0 && users.size() >= limit.size();
    }

    boolean hasAtLeast(int count, Predicate<User> matches) {
      return users.stream().filter(matches).limit(count).count() == count;
    }
  }

  /** One transaction. It waits for at most one pool at a time. */
  static final class User {
    /** The named resources that have no connection yet. */
    private final List<String> names;
    private final List<Pool> held = new ArrayList<>();
    private Pool awaited;
    /** The pool of the first request, if the user has several names. */
    private Pool first;
    private Thread thread;
    private boolean isOverdue;
    private boolean hasLeft;
    /** For a victim, the resources of the cycle. */
    private volatile List<String> cycle = List.of();

    User(List<String> names) {
      this.names = new ArrayList<>(names);
    }

    private boolean holdsOrNames(Pool pool) {
      return held.contains(pool) || names.contains(pool.resource);
    }
  }

  /** Only the pools with users. */
  private final Map<Object, Pool> pools = new IdentityHashMap<>();
  /** In the order of arrival. Each latch opens at the admission. */
  private final Map<User, CountDownLatch> delayed = new LinkedHashMap<>();
  private final Map<Thread, User> outermost = new HashMap<>();
  private final Map<String, History> histories = new HashMap<>();

  /**
   * Returns when the user may wait for a pool, or has left. An interrupt ends the delay, and stays
   * set for the pool.
   *
   * @return the resources of a cycle if the transaction must roll back, or else an empty list
   */
  List<String> request(User user, String resource, PoolLimit limit, Deadline deadline) {
    CountDownLatch admission = add(user, resource, limit);
    try {
      // The names that make a cycle possible may never be used, so the delay has a limit.
      long nanos = deadline.left().toNanos() / 2;
      if (admission != null
          && !admission.await(Math.min(nanos, OVERDUE_NANOS), TimeUnit.NANOSECONDS)) {
        markOverdue(user);
        if (!admission.await(nanos - OVERDUE_NANOS, TimeUnit.NANOSECONDS)) {
          endDelay(user);
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      endDelay(user);
    }
    return user.cycle;
  }

  /** From now on, transactions leave one connection of a resource for a SecondConnection. */
  synchronized void keepSpare(String resource) {
    histories.computeIfAbsent(resource, key -> new History()).needsSpare = true;
  }

  /** Records that the user has a connection to a resource. */
  synchronized void connect(User user, String resource) {
    user.names.removeIf(resource::equals);
    if (user.awaited != null) {
      user.held.add(user.awaited);
      user.awaited = null;
    }
    admitAll();
  }

  /** Must come before the user's connections are released. It may be repeated. */
  synchronized void leave(User user) {
    if (!user.hasLeft && user.first != null) {
      user.first.history.recordUse(user);
    }
    user.hasLeft = true;
    user.awaited = null;
    user.held.clear();
    outermost.remove(user.thread, user);
    pools.values().removeIf(pool -> pool.users.remove(user) && pool.users.isEmpty());
    endDelay(user);
  }

  /** Returns null unless the request is delayed. */
  synchronized CountDownLatch add(User user, String resource, PoolLimit limit) {
    if (user.hasLeft) {
      return null;
    }
    if (user.thread == null) {
      user.thread = Thread.currentThread();
      if (outermost.putIfAbsent(user.thread, user) != null) {
        user.names.clear(); // An inner transaction must not wait for the suspended one.
      }
    }
    Pool pool = pools.computeIfAbsent(limit.pool(), key -> new Pool());
    pool.resource = resource;
    pool.history = histories.computeIfAbsent(resource, key -> new History());
    pool.hasSpare = pool.history.needsSpare && limit.size() > 1;
    pool.limit = pool.hasSpare ? new PoolLimit(limit.pool(), limit.size() - 1) : limit;
    pool.users.add(user);
    user.awaited = pool;
    if (user.first == null && user.names.size() > 1) {
      user.first = pool;
    }
    for (Pool held : user.held) {
      if (held != pool) {
        held.history.next.add(resource);
        pool.wasSecond = true;
      }
    }
    if (outermost.get(user.thread) != user && !pool.hasSpare
        && !pool.history.hasReportedNesting) {
      reportNestedCycle(pool);
    }
    delayed.put(user, new CountDownLatch(1));
    admitAll();
    return delayed.get(user);
  }

  /** No transaction fails, because the program may have handed an outer one to another thread. */
  private static void reportNestedCycle(Pool pool) {
    if (pool.isFull() && pool.hasAtLeast(pool.limit.size(), outer -> outer.held.contains(pool)
        && pool.hasAtLeast(1, inner -> inner.thread == outer.thread && inner.awaited == pool))) {
      pool.history.hasReportedNesting = true;
      Background.LOG.log(System.Logger.Level.WARNING, "probable deadlock in the connection pool of "
          + pool.resource + ": transactions keep its connections while their separate "
          + "transactions, such as REQUIRES_NEW, wait for more; make the pool larger than the "
          + "number of concurrent callers");
    }
  }

  private synchronized void markOverdue(User user) {
    user.isOverdue = true;
    admitAll();
  }

  private synchronized void endDelay(User user) {
    if (delayed.containsKey(user)) {
      delayed.remove(user).countDown();
    }
    admitAll();
  }

  /** Admits the delayed requests that need not wait, and ends each proven cycle. */
  private void admitAll() {
    // For each pool, the oldest delayed user without a connection.
    Map<Pool, User> firsts = new HashMap<>();
    List<User> holders = new ArrayList<>();
    for (User user : List.copyOf(delayed.keySet())) {
      if (!mustDelay(user, firsts)) {
        delayed.remove(user).countDown();
      } else if (user.held.isEmpty()) {
        firsts.putIfAbsent(user.awaited, user);
      } else {
        holders.add(user);
      }
    }
    if (!holders.isEmpty()) {
      failVictim(holders);
    }
  }

  private boolean mustDelay(User user, Map<Pool, User> firsts) {
    Pool pool = user.awaited;
    if (wouldTakeSpare(user, pool)) {
      return true;
    }
    if (!user.held.isEmpty()) {
      if (!pool.isFull()) {
        return false;
      }
      List<Pool> cycle = findPossibleCycle(other -> false);
      return (cycle.isEmpty() ? findPossibleCycle(user::equals) : cycle).contains(pool);
    }
    if (user.names.size() < 2) {
      return false;
    }
    if (firsts.containsKey(pool)
        || pools.values().stream().anyMatch(other -> lacksReservation(user, pool, other))) {
      return true;
    }
    // Older requests count as admitted, so a busy pool cannot starve them.
    Predicate<User> isAssumed = other -> other == user || firsts.containsValue(other);
    List<Pool> cycle = pool.isFull() ? findPossibleCycle(isAssumed) : List.of();
    return cycle.contains(pool) && (!user.isOverdue || isKnownCycle(cycle));
  }

  /** An inner transaction may take the spare connection, because its outer one waits for it. */
  private boolean wouldTakeSpare(User user, Pool pool) {
    return pool.hasSpare && outermost.get(user.thread) == user && pool.hasAtLeast(
        pool.limit.size(), other -> other.held.contains(pool) || !delayed.containsKey(other));
  }

  /** Reports whether transactions have gone from each of the pools to another of them. */
  private static boolean isKnownCycle(List<Pool> cycle) {
    return cycle.stream().allMatch(
        pool -> cycle.stream().anyMatch(other -> pool.history.next.contains(other.resource)));
  }

  /**
   * Reports whether users that name two pools start at both, and can fill one of them. One spare
   * connection is not enough there: its transaction may wait for a row of a transaction that waits
   * for a pool.
   */
  private boolean lacksReservation(User user, Pool pool, Pool other) {
    int limit = Math.min(pool.limit.size(), other.limit.size());
    if (other.resource.equals(pool.resource) || limit <= 0 || !user.names.contains(other.resource)
        || !other.hasAtLeast(1, rival -> rival.first == other && rival.holdsOrNames(pool))) {
      return false;
    }
    boolean isHarmless = seemsHarmless(user, pool, other);
    long rivals = (isHarmless ? Stream.of(pool) : Stream.of(pool, other))
        .flatMap(counted -> counted.users.stream())
        .filter(rival -> !rival.held.isEmpty() || !delayed.containsKey(rival))
        .filter(rival -> rival.holdsOrNames(pool) && rival.holdsOrNames(other))
        .distinct().count();
    return rivals >= (isHarmless ? pool.limit.size() : limit);
  }

  /** Reports whether transfers in both directions between the two pools are unlikely. */
  private static boolean seemsHarmless(User user, Pool pool, Pool other) {
    int unused = Math.max(pool.history.unused, other.history.unused);
    boolean hasTransfers =
        (pool.wasSecond || other.wasSecond) && (unused == 0 || isKnownCycle(List.of(pool, other)));
    return unused > MAX_UNUSED / 2 || user.isOverdue && !hasTransfers;
  }

  /** Ends a proven cycle, if there is one. It prefers a request for an unnamed resource. */
  private void failVictim(List<User> candidates) {
    List<Pool> cycle =
        findCycle((user, pool) -> user.held.contains(pool), (user, pool) -> user.awaited == pool);
    User victim = null;
    for (User user : candidates) {
      if (cycle.contains(user.awaited) && user.held.stream().anyMatch(cycle::contains)
          && (victim == null || !user.names.contains(user.awaited.resource))) {
        victim = user;
      }
    }
    if (victim != null) {
      victim.cycle = cycle.stream().map(pool -> pool.resource).sorted().toList();
      leave(victim);
    }
  }

  /** Returns the pools that could deadlock if some delayed users were admitted. */
  private List<Pool> findPossibleCycle(Predicate<User> isAssumed) {
    return findCycle(
        (user, at) -> user.held.contains(at) || !delayed.containsKey(user) || isAssumed.test(user),
        (user, other) -> user.awaited == other || user.names.contains(other.resource));
  }

  /**
   * Returns the largest set of pools in which each is needed by another pool's user, and is filled
   * by users that need another pool.
   */
  private List<Pool> findCycle(BiPredicate<User, Pool> occupies, BiPredicate<User, Pool> needs) {
    List<Pool> cycle = pools.values().stream().filter(Pool::isFull).toList();
    while (true) {
      List<Pool> members = new ArrayList<>();
      for (Pool pool : cycle) {
        List<Pool> others = cycle.stream().filter(other -> other != pool).toList();
        if (others.stream().anyMatch(other ->
                other.hasAtLeast(1, user -> occupies.test(user, other) && needs.test(user, pool)))
            && pool.hasAtLeast(pool.limit.size(), user -> occupies.test(user, pool)
                && others.stream().anyMatch(other -> needs.test(user, other)))) {
          members.add(pool);
        }
      }
      if (members.size() == cycle.size()) {
        return cycle;
      }
      cycle = members;
    }
  }
}
