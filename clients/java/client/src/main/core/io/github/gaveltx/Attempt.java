package io.github.gaveltx;

/**
 * One run of work that may be retried. It holds back the latest failure report of its thread,
 * because a conflict counts as a failure only if no retry follows.
 */
final class Attempt {
  /** {@link Gavel#retry} is static, so it does not know the client of its work. */
  private static final ThreadLocal<Attempt> CURRENT = new ThreadLocal<>();

  private final Attempt outer = CURRENT.get();
  private Runnable heldReport;
  /** A run of this work has failed because it began without a coordinator. */
  private boolean needsCoordinator;

  /** The previous run of the same work is null at first. */
  Attempt(Attempt previous) {
    needsCoordinator = previous != null && previous.needsCoordinator;
    CURRENT.set(this);
  }

  /** Makes the retries of the current work wait for a coordinator. */
  static void requireCoordinator() {
    for (Attempt attempt = CURRENT.get(); attempt != null; attempt = attempt.outer) {
      attempt.needsCoordinator = true;
    }
  }

  static boolean needsCoordinator() {
    Attempt attempt = CURRENT.get();
    while (attempt != null && !attempt.needsCoordinator) {
      attempt = attempt.outer;
    }
    return attempt != null;
  }

  static void reportUnlessRetried(Runnable report) {
    Attempt attempt = CURRENT.get();
    if (attempt == null) {
      report.run();
      return;
    }
    if (attempt.heldReport != null) {
      attempt.heldReport.run();
    }
    attempt.heldReport = report;
  }

  void dropReport() {
    heldReport = null;
  }

  void end() {
    CURRENT.set(outer);
    if (heldReport != null) {
      reportUnlessRetried(heldReport);
    }
  }
}
