package io.github.gaveltx;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;

/** The result of a prepare. A reader has neither evidence nor an error. */
record Vote(Branch branch, Map<String, ?> evidence, Throwable error) {
  /** Prepares in parallel. It waits for all branches, because a rollback needs the evidence. */
  static List<Vote> collectAll(List<Branch> branches, Background background) {
    return background.mapAll(branches, Vote::collectVote);
  }

  private static Vote collectVote(Branch branch) {
    try {
      return new Vote(branch, branch.prepare(), null);
    } catch (SQLException | RuntimeException | Error e) {
      return new Vote(branch, null, e);
    }
  }
}
