package io.github.gaveltx;

import java.time.Duration;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Runs timers and watchers. Its threads are daemons that end when idle, so it needs no close. */
final class Background {
  static final System.Logger LOG = System.getLogger("io.github.gaveltx");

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

  /** Runs work after a delay, in a thread where it may block. */
  Task after(Duration delay, Runnable work) {
    FutureTask<Void> task = new FutureTask<>(() -> {
      try {
        work.run();
      } catch (RuntimeException e) {
        LOG.log(System.Logger.Level.ERROR, "a background task failed", e);
      }
    }, null);
    return new Task(timer.schedule(() -> run(task), delay.toNanos(), TimeUnit.NANOSECONDS), task);
  }

  /** Work that has been scheduled. */
  record Task(Future<?> start, Future<?> work) {
    /** Keeps the work from starting. */
    void cancel() {
      start.cancel(false);
      work.cancel(false);
    }

    /** Also interrupts work that has started. */
    void interrupt() {
      start.cancel(false);
      work.cancel(true);
    }
  }
}
