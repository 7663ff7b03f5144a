package io.github.gaveltx;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** The result of a prepare. A reader has neither evidence nor an error. */
record Vote(Branch branch, Map<String, ?> evidence, Throwable error) {
  /**
   * Prepares the first branch in this thread, and the others in parallel in pooled threads. It
   * waits for all of them, because a rollback needs the evidence too.
   */
  static List<Vote> collectAll(List<Branch> branches, Background background) {
    if (branches.isEmpty()) {
      return List.of();
    }
    List<CompletableFuture<Vote>> others = new ArrayList<>();
    for (Branch branch : branches.subList(1, branches.size())) {
      others.add(CompletableFuture.supplyAsync(() -> collectVote(branch), background::run));
    }
    List<Vote> votes = new ArrayList<>();
    votes.add(collectVote(branches.get(0)));
    others.forEach(other -> votes.add(other.join()));
    return votes;
  }

  private static Vote collectVote(Branch branch) {
    try {
      return new Vote(branch, branch.prepare(), null);
    } catch (SQLException | RuntimeException | Error e) {
      return new Vote(branch, null, e);
    }
  }
}
