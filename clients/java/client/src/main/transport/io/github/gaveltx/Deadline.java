package io.github.gaveltx;

import java.time.Duration;

/** A moment of the monotonic clock. */
record Deadline(long nanos) {
  static Deadline after(Duration duration) {
    return new Deadline(System.nanoTime() + duration.toNanos());
  }

  boolean hasPassed() {
    return nanos - System.nanoTime() <= 0;
  }

  /** Returns the remaining time, and at least 1 ms: servers take 0 for a default, or no limit. */
  Duration left() {
    return Duration.ofNanos(Math.max(nanos - System.nanoTime(), 1_000_000));
  }
}
