package io.github.gaveltx;

import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;

/**
 * A branch at the PostgreSQL database that the operator has chosen with "gavel init --delegate". It
 * is not prepared, so it needs no slot, and may notify or use temporary tables.
 *
 * <pre>
 *   while the others prepare    RUN_TRIGGERS, CHECK_DELEGATE, and REFUSE_FOREIGN if needed
 *   after the grant             CLOSE_GUARD, INSERT_MARKER, COMMIT, AFTER_DELEGATE
 * </pre>
 *
 * Each line takes one round trip. An error before the COMMIT fails the server's transaction, and
 * the server skips the rest of the message.
 */
final class PostgresDelegate implements Delegate {
  private static final String RETRYABLE = "40001";
  /** The table, its schema or a privilege is missing. */
  private static final List<String> NO_MARKERS = List.of("42501", "42P01", "3F000");
  private static final String COMMIT = "COMMIT;" + BranchSql.AFTER_DELEGATE;
  private static final String COMMIT_MARKER =
      String.join(";", BranchSql.CLOSE_GUARD, BranchSql.INSERT_MARKER_JDBC.text(), COMMIT);

  private final PostgresBranch branch;
  private final Session session;

  private Json grant;
  private boolean mayHaveCommitted;
  private Map<String, ?> proof;
  private SQLException lateError;

  private PostgresDelegate(PostgresBranch branch) {
    this.branch = branch;
    this.session = branch.session;
  }

  /**
   * Makes a branch with shouldDelegate the delegate, and tells the other such branches why they
   * must be prepared. Without such a branch, it sends nothing.
   *
   * @param obstacle is why no such branch can be the delegate, or null
   */
  static void choose(Transaction transaction, List<Branch> branches, String obstacle) {
    List<PostgresBranch> candidates = new ArrayList<>();
    for (Branch branch : branches) {
      if (branch.slot.shouldDelegate() && branch instanceof PostgresBranch candidate) {
        candidates.add(candidate);
      }
    }
    candidates.sort(Comparator.comparing(candidate -> candidate.slot.resource()));
    String cause = obstacle;
    for (PostgresBranch candidate : candidates) {
      if (cause != null) {
        candidate.prepareCause = cause;
      } else if (candidate.onlyReads()) {
        candidate.prepareCause = "it only read, under a named lock or global isolation";
      } else {
        candidate.delegate = new PostgresDelegate(candidate);
        cause = describeRival(candidate);
      }
    }
    if (cause == null && !candidates.isEmpty()) {
      transaction.checkForWriters();
    }
  }

  static String describeRival(Branch delegate) {
    return delegate.slot.resource() + " is the transaction's delegate";
  }

  /**
   * Runs all that can fail or wait before the grant. Returns false if the branch cannot write the
   * marker, and must be prepared.
   */
  boolean check(String marker, boolean hasTag) throws SQLException {
    Bound check = Sql.bind(BranchSql.CHECK_DELEGATE_JDBC, marker, branch.slot.owner());
    List<String> triggers = List.of(BranchSql.RUN_TRIGGERS);
    // A deferred trigger can wait in a deadlock, which the coordinator finds by the tag.
    String result = (hasTag
        ? session.queryAfter(triggers, List.of(), check)
        : session.queryBoth(Sql.bindTag(branch.transaction.id()), check.after(triggers))).get(0);
    if (result.equals("foreign")) {
      session.query(BranchSql.REFUSE_FOREIGN);
    }
    return !result.equals("read only");
  }

  @Override
  public Branch branch() {
    return branch;
  }

  @Override
  public void commitGranted(Json granted, Duration limit) throws SQLException {
    grant = granted;
    branch.commitPlainly(limit);
  }

  /** Sends the second message. The caller holds the connection. */
  void sendCommit() throws SQLException {
    Json at = grant.get("at");
    String identity = Sql.formatIdentity(at.get("identity"));
    String timeline = at.get("position").has("timeline")
        ? at.get("position").text("timeline")
        : "0";
    String[] args = {branch.transaction.id(), identity, grant.text("decision"), timeline};
    mayHaveCommitted = true;
    try {
      // In simple mode, pgjdbc would send each statement of a bound text in its own message.
      List<List<String>> rows = session.allowsPlans()
          ? session.commit(
              new Bound(COMMIT_MARKER, Sql.bind(BranchSql.INSERT_MARKER_JDBC, args).values()))
          : session.commit(List.of(Sql.inlineArgs(BranchSql.INSERT_MARKER, args),
              BranchSql.CLOSE_GUARD + ";" + COMMIT));
      proof = Sql.evidence(
          rows.get(0).get(0), identity, Long.parseLong(timeline), rows.get(1).get(0));
    } catch (SQLException e) {
      throw session.isRefusal(e) ? judgeRefusal(e) : e;
    }
  }

  /** JDBC does not show which statement has failed, so the transaction's status decides. */
  private SQLException judgeRefusal(SQLException error) {
    String state = String.valueOf(error.getSQLState());
    if (session.isIdle()) {
      mayHaveCommitted = !state.equals(RETRYABLE);
      lateError = error;
      return error;
    }
    mayHaveCommitted = false;
    if (state.equals(BranchSql.STATE_OTHER_TIMELINE)) {
      return new SQLException(BranchSql.TIMELINE_ADVICE, RETRYABLE, error);
    } else if (state.equals(BranchSql.STATE_DECIDED)) {
      return new DecidedException(BranchSql.DECIDED_ADVICE, error);
    } else if (NO_MARKERS.contains(state)) {
      return new SQLException("the marker was not written (" + error.getMessage()
          + "): run gavel init markers for the application's role", state, error);
    }
    return state.equals(BranchSql.STATE_WRONG_DATABASE) ? branch.explainCheck(error) : error;
  }

  @Override
  public boolean mayHaveCommittedMarker() {
    return mayHaveCommitted;
  }

  @Override
  public Map<String, ?> findProof() {
    return proof;
  }

  @Override
  public SQLException findLateError() {
    return lateError;
  }
}
