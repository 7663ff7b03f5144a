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

  Attempt() {
    CURRENT.set(this);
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
