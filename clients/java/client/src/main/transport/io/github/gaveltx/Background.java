package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/** Runs timers and watchers. Its threads are daemons that end when idle, so it needs no close. */
final class Background {
  static final System.Logger LOG = System.getLogger("io.github.gaveltx");

  /** It is shorter than the delays that each transaction schedules. */
  private static final long TICK_MILLIS = 100;

  private final AtomicBoolean hasTick = new AtomicBoolean();
  private final ExecutorService workers = Executors.newCachedThreadPool(Background::newThread);
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(1, Background::newThread);

  Background() {
    timer.setRemoveOnCancelPolicy(true);
    timer.setKeepAliveTime(1, TimeUnit.MINUTES);
    timer.allowCoreThreadTimeOut(true);
  }

  private static Thread newThread(Runnable work) {
    Thread thread = new Thread(work, "gavel");
    thread.setDaemon(true);
    return thread;
  }

  void run(Runnable work) {
    workers.execute(work);
  }

  /** Maps the first item in this thread, and the others in parallel in pooled threads. */
  <A, T> List<T> mapAll(List<A> items, Function<A, T> work) {
    if (items.isEmpty()) {
      return List.of();
    }
    List<CompletableFuture<T>> others = new ArrayList<>();
    for (A item : items.subList(1, items.size())) {
      others.add(CompletableFuture.supplyAsync(() -> work.apply(item), workers));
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
