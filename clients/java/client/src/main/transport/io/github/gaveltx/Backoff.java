package io.github.gaveltx;

import java.util.concurrent.ThreadLocalRandom;

/** Growing pauses between attempts. They are jittered to avoid repeated collisions. */
final class Backoff {
  private static final long MAX_MILLIS = 1000;

  private long millis = 20;

  void pause() throws InterruptedException {
    Thread.sleep(ThreadLocalRandom.current().nextLong(millis / 2, millis + 1));
    millis = Math.min(millis * 8 / 5, MAX_MILLIS);
  }
}
