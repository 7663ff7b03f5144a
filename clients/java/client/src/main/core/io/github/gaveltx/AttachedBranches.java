package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The prepared branches of one transaction that stay on their connections. MariaDB drops the
 * metadata locks of a branch that leaves its session, and a migration could then lose its rows.
 *
 * <p>The coordinator's final response decides what happens to each branch:
 *
 * <pre>
 *   the branch is released            COMMIT on its connection
 *   the transaction is rolled back    ROLLBACK on its connection
 *   anything else                     DETACH: disconnect, and the coordinator finishes the branch
 * </pre>
 *
 * A commit can wait for a long time, as during a backup. It is never cancelled. It continues in the
 * background, and then gives the connection back.
 */
final class AttachedBranches {
  /** The call that waits for phase two. It takes the numbers of the branches. */
  interface Request {
    Json send(List<String> numbers) throws CallFailure;
  }

  /** How long the program waits for the commits on connections from a DataSource. */
  private static final Duration COMMIT_WAIT = Duration.ofSeconds(10);
  private static final Set<String> PENDING =
      Set.of("", "BRANCH_STATE_ENLISTED", "BRANCH_STATE_PREPARED");

  private final Background background;
  private final List<Branch> held = new ArrayList<>();
  /** The coordinator lists these numbers as pending until it has read their rows. */
  private final Set<String> committed = ConcurrentHashMap.newKeySet();

  AttachedBranches(Background background) {
    this.background = background;
  }

  void add(Branch branch) {
    held.add(branch);
  }

  boolean isEmpty() {
    return held.isEmpty();
  }

  List<Branch> list() {
    return List.copyOf(held);
  }

  List<String> listNumbers() {
    return held.stream().map(branch -> branch.slot.number()).toList();
  }

  /** Makes the call, and returns its response. Afterwards, no branch awaits a decision. */
  Json finish(Request request) throws CallFailure {
    try {
      Json response = request.send(listNumbers());
      endAll(response.get("transaction"));
      return response;
    } catch (CallFailure failure) {
      if (failure.isRollback()) {
        background.mapAll(held, branch -> end(branch, Branch.End.ROLLBACK));
      } else {
        held.forEach(branch -> branch.warn("is closed, because no decision has arrived", failure));
      }
      throw failure;
    } finally {
      detachAll();
    }
  }

  private void endAll(Json transaction) {
    CompletableFuture<Void> timeout = new CompletableFuture<>();
    Background.Task timer = background.after(COMMIT_WAIT, () -> timeout.complete(null));
    List<CompletableFuture<?>> ends = new ArrayList<>();
    for (Branch branch : held) {
      Branch.End end = chooseEnd(branch, transaction);
      CompletableFuture<Void> done = background.start(() -> end(branch, end));
      // The program would use its own connection as soon as the call returns.
      boolean mayContinue = end == Branch.End.COMMIT && Eviction.canReplace(branch.source);
      ends.add(mayContinue ? CompletableFuture.anyOf(done, timeout) : done);
    }
    held.clear();
    try {
      ends.forEach(CompletableFuture::join);
    } finally {
      timer.cancel();
    }
  }

  private static Branch.End chooseEnd(Branch branch, Json transaction) {
    if (transaction.text("outcome").equals("OUTCOME_ROLLED_BACK")) {
      return Branch.End.ROLLBACK;
    }
    // The outcome COMMITTED can precede the durable decision, and the end of a reader's hold.
    boolean isReleased = transaction.list("branches").stream()
        .anyMatch(at -> at.text("branch").equals(branch.slot.number()) && at.flag("released"));
    return isReleased ? Branch.End.COMMIT : Branch.End.DETACH;
  }

  private Void end(Branch branch, Branch.End end) {
    if (branch.endAttached(end) && end == Branch.End.COMMIT) {
      committed.add(branch.slot.number());
    }
    return null;
  }

  void detachAll() {
    held.forEach(branch -> end(branch, Branch.End.DETACH));
    held.clear();
  }

  /** Returns the resources of a committed transaction at which it may not be visible yet. */
  List<String> listPending(Json transaction) {
    return transaction.list("branches").stream()
        .filter(branch -> PENDING.contains(branch.text("state")))
        .filter(branch -> !committed.contains(branch.text("branch")))
        .map(branch -> branch.text("resource")).distinct().toList();
  }
}
