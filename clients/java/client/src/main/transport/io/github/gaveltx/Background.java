package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;

/** Runs timers and watchers. Its threads are daemons that end when idle. */
final class Background {
  static final System.Logger LOG = System.getLogger("io.github.gaveltx");

  /** It is shorter than the delays that each transaction schedules. */
  private static final long TICK_MILLIS = 100;
  private static final long CLOSED_IDLE_MILLIS = 10;
  /** It covers the last failure report. */
  private static final Duration CLOSE_TIMEOUT = Duration.ofSeconds(3);
  private static final AtomicInteger THREAD_COUNT = new AtomicInteger();

  private final AtomicBoolean hasTick = new AtomicBoolean();
  private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
  private final ThreadPoolExecutor workers = new ThreadPoolExecutor(0, Integer.MAX_VALUE,
      1, TimeUnit.MINUTES, new SynchronousQueue<>(), work -> newThread("worker", work));
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(1, work -> newThread("timer", work));
  private volatile boolean isClosed;

  Background() {
    timer.setRemoveOnCancelPolicy(true);
    timer.setKeepAliveTime(1, TimeUnit.MINUTES);
    timer.allowCoreThreadTimeOut(true);
  }

  private Thread newThread(String role, Runnable work) {
    Thread thread = new Thread(work, "gavel-" + role + "-" + THREAD_COUNT.incrementAndGet());
    thread.setDaemon(true);
    threads.removeIf(other -> other.getState() == Thread.State.TERMINATED);
    threads.add(thread);
    return thread;
  }

  /** Ends each thread as soon as it is idle. Work is still accepted, so no commit is cut short. */
  void close() {
    isClosed = true;
    timer.setKeepAliveTime(CLOSED_IDLE_MILLIS, TimeUnit.MILLISECONDS);
    workers.setKeepAliveTime(CLOSED_IDLE_MILLIS, TimeUnit.MILLISECONDS);
  }

  boolean isClosed() {
    return isClosed;
  }

  /** Waits for the threads after {@link #close}. An interrupt ends the wait, and stays set. */
  void joinThreads() {
    Deadline end = Deadline.after(CLOSE_TIMEOUT);
    try {
      while (!end.hasPassed() && threads.stream().anyMatch(Thread::isAlive)) {
        for (Thread thread : threads) {
          thread.join(end.left().toMillis());
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  void run(Runnable work) {
    workers.execute(work);
  }

  <T> CompletableFuture<T> start(Supplier<T> work) {
    return CompletableFuture.supplyAsync(work, workers);
  }

  /** Maps the first item in this thread, and the others in parallel in pooled threads. */
  <A, T> List<T> mapAll(List<A> items, Function<A, T> work) {
    if (items.isEmpty()) {
      return List.of();
    }
    List<CompletableFuture<T>> others = new ArrayList<>();
    for (A item : items.subList(1, items.size())) {
      others.add(start(() -> work.apply(item)));
    }
    List<T> results = new ArrayList<>();
    results.add(work.apply(items.get(0)));
    others.forEach(other -> results.add(other.join()));
    return results;
  }

  /** Runs work after a delay, in a thread where it may block. */
  Task after(Duration delay, Runnable work) {
    // The timer's thread wakes for each new earliest task. The tick stays ahead of such tasks.
    if (!hasTick.get() && hasTick.compareAndSet(false, true)) {
      timer.schedule(() -> hasTick.set(false), TICK_MILLIS, TimeUnit.MILLISECONDS);
    }
    AtomicBoolean isPending = new AtomicBoolean(true);
    FutureTask<Void> task = new FutureTask<>(() -> {
      try {
        if (isPending.getAndSet(false)) {
          work.run();
        }
      } catch (RuntimeException e) {
        LOG.log(System.Logger.Level.ERROR, "a background task failed", e);
      }
    }, null);
    Future<?> start = timer.schedule(() -> run(task), delay.toNanos(), TimeUnit.NANOSECONDS);
    return new Task(start, task, isPending);
  }

  /** Work that has been scheduled. */
  record Task(Future<?> start, Future<?> work, AtomicBoolean isPending) {
    /** Keeps the work from starting, and reports whether that was in time. */
    boolean cancel() {
      start.cancel(false);
      return isPending.getAndSet(false);
    }

    /** Also interrupts work that has started. */
    void interrupt() {
      start.cancel(false);
      work.cancel(true);
    }
  }
}
