package io.github.gaveltx.jta;

import jakarta.transaction.Synchronization;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/**
 * The synchronizations of one transaction. Interposed ones run last before the completion, and
 * first after it. A synchronization may register further ones.
 */
final class Synchronizations {
  /** Ends a synchronization that keeps registering itself, before the memory is used up. */
  private static final int LIMIT = 1_000_000;

  /** The ordinary synchronizations, and then the interposed ones. */
  private final List<Synchronization> all = new ArrayList<>();
  private int ordinary;
  /** How many have been taken for beforeCompletion. */
  private int taken;

  synchronized void add(Synchronization synchronization, boolean interposed) {
    Objects.requireNonNull(synchronization, "synchronization");
    if (all.size() == LIMIT) {
      throw new IllegalStateException("synchronizations must be at most " + LIMIT);
    }
    if (!interposed && taken > ordinary) {
      throw new IllegalStateException(
          "interposed synchronizations have started: use registerInterposedSynchronization");
    }
    all.add(interposed ? all.size() : ordinary++, synchronization);
  }

  synchronized boolean hasPending() {
    return taken < all.size();
  }

  synchronized Synchronization takePending() {
    return all.get(taken++);
  }

  /** The transaction has ended, so the list no longer changes. */
  void runAfterCompletion(int status) {
    for (int i = all.size() - 1; i >= 0; i--) {
      try {
        all.get(i).afterCompletion(status);
      } catch (Throwable e) {
        // JTA has no exception for "committed", and the caller would repeat the work.
        System.getLogger("io.github.gaveltx").log(
            System.Logger.Level.WARNING, "afterCompletion of a synchronization failed", e);
      }
    }
  }
}
