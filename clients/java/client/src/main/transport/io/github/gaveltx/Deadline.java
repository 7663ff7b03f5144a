package io.github.gaveltx;

import java.time.Duration;

/** A moment of the monotonic clock. Until it is started, its whole duration is left. */
final class Deadline {
  private final long durationNanos;
  private long startNanos;
  private volatile boolean isStarted;

  Deadline(Duration duration) {
    this.durationNanos = duration.toNanos();
  }

  static Deadline after(Duration duration) {
    Deadline deadline = new Deadline(duration);
    deadline.start();
    return deadline;
  }

  /** Reports whether this call was the first. */
  synchronized boolean start() {
    if (isStarted) {
      return false;
    }
    startNanos = System.nanoTime();
    isStarted = true;
    return true;
  }

  boolean isStarted() {
    return isStarted;
  }

  private long nanosLeft() {
    return isStarted ? durationNanos - (System.nanoTime() - startNanos) : durationNanos;
  }

  boolean hasPassed() {
    return nanosLeft() <= 0;
  }

  /** Returns the remaining time, and at least 1 ms: servers take 0 for a default, or no limit. */
  Duration left() {
    return Duration.ofNanos(Math.max(nanosLeft(), 1_000_000));
  }
}
