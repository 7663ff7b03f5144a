package io.github.gaveltx;

import java.sql.SQLException;
import java.sql.Statement;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;

/**
 * An ordinary transaction at a database that has opted in with "gavel init markers". It is never
 * prepared. If there are other branches, it commits a marker with their votes, and so decides.
 *
 * <pre>
 *   begin      SET autocommit = 0, SET_GUARD
 *   alone      CHECK_GUARD, COMMIT
 *   delegate   LOCK, CHECK_GUARD, INSERT_DELEGATE_ROW, the grant, INSERT_MARKER, COMMIT, UNLOCK
 * </pre>
 *
 * A statement whose text shows that it commits is refused. The loss of the guard reveals any other
 * end of the transaction. That loss counts as a rollback only if {@link #wasRolledBack} explains
 * it. A framework's transaction has neither refusals nor checks while it is alone.
 */
final class DelegateBranch extends OrdinaryBranch {
  private static final String RETRYABLE = "40001";

  private final Set<String> withoutGrant;
  private volatile boolean isAlone;
  private volatile boolean isInFramework;
  /** COUNT_COMMITS before statements that can hide a commit. It is null after their check. */
  private volatile Map<String, String> countsBeforeCall;
  /** An error that has not failed the transaction, or a procedure, explains a lost guard. */
  private boolean mayBeRolledBack;
  /** A procedure has turned autocommit on, so each further statement would commit. */
  private boolean isAutocommitOn;
  /** No work has been committed, and the program runs no further statements. */
  private volatile boolean isIntact;
  /** The last statement with a fetch size, or null. */
  private Statement streaming;

  private Map<String, ?> evidence;
  /** It is null until the marker is sent. */
  private Long markedAt;
  private boolean mayHaveCommittedMarker;
  private boolean isCommitProven;

  DelegateBranch(Gavel gavel, Transaction transaction, Slot slot, Object source,
      MysqlSession session, boolean isAlone) throws SQLException {
    super(gavel, transaction, slot, source, session);
    this.withoutGrant = gavel.withoutGrant;
    this.isAlone = isAlone;
  }

  /** Reports whether the connection may be a delegate. The timeout ends a wait for its server. */
  static boolean canBegin(MysqlSession session, Background background, Deadline deadline) {
    if (session.isKnownDelegate()) {
      return true;
    }
    if (session.isKnownXa()) {
      return false;
    }
    Background.Task timeout = background.after(deadline.left(), () -> {
      try {
        session.wrapped.abortSession();
      } catch (SQLException e) {
        Background.LOG.log(System.Logger.Level.WARNING, "a connection could not be closed", e);
      }
    });
    try {
      return session.lookUpDelegate();
    } finally {
      timeout.cancel();
    }
  }

  @Override
  void open() throws SQLException {
    if (session.mayHaveStatus(MysqlSession.IN_TRANSACTION)) {
      session.checkIdle();
    }
    if (needsLock()) {
      if (!session.isRegistered(slot) || !tryLock()) {
        session.forget();
        session.identify(slot);
      }
      ensureLock();
      if (!slot.readOnly()) {
        session.server().checkCanPrepare();
      }
    }
    setAutoCommit(false);
    startTransaction(MysqlSql.SET_GUARD);
    // MySQL's driver trusts its own flag, which is wrong after a program's SET autocommit = 1.
    if (session.mayHaveStatus(MysqlSession.AUTOCOMMIT)) {
      session.query("SET autocommit = 0");
      startTransaction(MysqlSql.SET_GUARD);
    }
    // After a savepoint alone, the server would still accept another isolation level.
    if (transaction.isIsolated) {
      startTransaction("START TRANSACTION");
      session.query(MysqlSql.SET_GUARD);
    }
  }

  private boolean needsLock() {
    return !isLocked && !slot.number().isEmpty();
  }

  @Override
  void noteFramework() {
    isInFramework = true;
  }

  @Override
  boolean isUnchecked() {
    return isInFramework && isAlone;
  }

  @Override
  void admitText(MysqlText text) throws SQLException {
    if (firstError != null) {
      return; // The text will not be sent.
    }
    if (!isUnchecked() && text.effect == MysqlSql.ENDS) {
      throw failByStray("COMMIT, ROLLBACK or a statement that commits implicitly (such as CREATE, "
          + "TRUNCATE or LOCK TABLES)", null);
    }
    mayHaveCommitted |= !needsWatch(text) && (text.effect > MysqlSql.KEEPS || text.isAmbiguous);
  }

  /** The check would drop a savepoint of the text. */
  private boolean needsWatch(MysqlText text) {
    return !isUnchecked() && (text.effect >= MysqlSql.HIDES || text.isAmbiguous)
        && !text.mentionsSavepoint();
  }

  /** The client's statements would replace a value such as ROW_COUNT(), so none precedes it. */
  @Override
  void watchProcedures(List<MysqlText> texts) throws SQLException {
    if (texts.stream().noneMatch(this::needsWatch)) {
      if (countsBeforeCall != null && texts.stream().noneMatch(
          text -> text.mayReadLastResult() || text.mayReadDiagnostics())) {
        checkCalls();
      }
    } else if (countsBeforeCall == null) {
      mayHaveCommitted |= texts.stream().anyMatch(MysqlText::mayReadLastResult);
      if (!mayHaveCommitted) {
        countsBeforeCall = session.readCounters(MysqlSql.COUNT_COMMITS);
        session.tryRun(MysqlSql.SET_CALL_GUARD, MysqlSql.NO_SAVEPOINTS);
      }
    }
    if (isAutocommitOn) {
      throw new SQLException("a procedure at " + slot.resource() + " has turned autocommit on, so "
          + "each further statement would commit", "2D000");
    }
  }

  /** Must precede each SET, which the counters cannot tell from a procedure's SET autocommit. */
  private void checkCalls() throws SQLException {
    if (countsBeforeCall != null && !mayHaveCommitted
        && !session.tryRelease(MysqlSql.CHECK_CALL_GUARD)) {
      mayBeRolledBack = true; // A procedure's handler can hide a deadlock.
      isAutocommitOn = !session.query("SELECT @@autocommit").get(0).equals("0");
      mayHaveCommitted = !session.readCounters(MysqlSql.COUNT_COMMITS).equals(countsBeforeCall);
    }
    countsBeforeCall = null;
  }

  /**
   * Asks the server only after a lock wait. Before the first use of a table, the question would
   * find no transaction. The guard reveals a rollback by any other error.
   */
  @Override
  boolean hasSurvived(SQLException error) {
    int number = error.getErrorCode();
    boolean mayHaveEnded = MysqlSql.FATAL.contains(number) || MysqlSql.CONFLICTS.contains(number);
    if (isUnchecked()) {
      mayBeRolledBack |= mayHaveEnded;
    } else if (mayHaveEnded) {
      try {
        checkCalls();
      } catch (SQLException e) {
        error.addSuppressed(e);
        return false;
      }
    }
    return !MysqlErrors.isDisconnect(error)
        && (isUnchecked() || !mayHaveEnded || super.hasSurvived(error));
  }

  @Override
  void leaveOnePhase() throws SQLException {
    isAlone = false;
    failIfUndone();
    checkNoFailure();
  }

  @Override
  void acceptSlot(Slot enlisted) throws SQLException {
    if (!enlisted.mayDelegate() && !slot.readOnly()) {
      withoutGrant.add(slot.resource());
      throw new SQLException("the transaction began without XA, but the coordinator cannot grant "
          + "this resource the commit (it may run with --classic): retry the transaction, which "
          + "then uses XA", RETRYABLE);
    }
    runExclusively(false, () -> {
      slot = enlisted;
      // No statement can be sent while a result streams. The next statement sends LOCK then.
      if (streaming == null || streaming.isClosed()) {
        lockIfNeeded();
      }
      return null;
    });
  }

  @Override
  <T> T runCancellably(Object target, Call<T> call) throws SQLException {
    if (target instanceof Statement statement) {
      lockIfNeeded();
      streaming = statement.getFetchSize() == 0 ? null : statement;
    }
    return super.runCancellably(target, call);
  }

  private void lockIfNeeded() throws SQLException {
    if (needsLock()) {
      forgetOnError(() -> {
        checkCalls();
        ensureLock();
        session.checkRegistered(slot);
        return null;
      });
    }
  }

  /** The cause of an error may be a new session, another server or an undone opt-in. */
  private <T> T forgetOnError(Call<T> call) throws SQLException {
    try {
      return call.run();
    } catch (SQLException e) {
      session.forget();
      throw e;
    }
  }

  @Override
  void checkGuard() throws SQLException {
    try {
      super.checkGuard();
    } catch (SQLException e) {
      if (e.getErrorCode() != MysqlSql.UNKNOWN_SAVEPOINT) {
        throw e;
      }
      unproven = true; // The rollback may still explain the loss.
      throw new SQLException("the server's transaction has ended before the commit", RETRYABLE, e);
    }
    isIntact = true;
    countsBeforeCall = null;
  }

  /** Fails the transaction unless all work is still open here. It must precede every prepare. */
  void checkContinuity() throws GavelException {
    try {
      runExclusively(false, () -> {
        checkNoFailure();
        preventReplay();
        checkGuard();
        return null;
      });
    } catch (SQLException e) {
      failBy(e);
    }
    transaction.checkNotFailed();
  }

  /** Writes the branch's row, and leaves the transaction open. */
  @Override
  Map<String, ?> vote() throws SQLException {
    if (slot.readOnly()) {
      checkNoFailure();
      checkGuard();
      return null;
    }
    lockIfNeeded();
    evidence = session.buildEvidence(forgetOnError(() -> insertRow(MysqlSql.INSERT_DELEGATE_ROW)));
    return evidence;
  }

  /** Writes the decision of a grant. It counts only if {@link #sendCommit} commits it. */
  void insertMarker(Json grant) throws SQLException {
    byte[] decision = Base64.getDecoder().decode(grant.text("decision"));
    String sql = bind(MysqlSql.INSERT_MARKER
        .replace("$3", "'" + UUID.fromString(transaction.id()) + "'")
        .replace("$4", "X'" + HexFormat.of().formatHex(decision) + "'"));
    runExclusively(false, () -> forgetOnError(() -> {
      if (!session.hasIdentity(grant.get("at").get("identity"))) {
        throw new SQLException("the coordinator has granted the commit at another server or "
            + "database: retry the transaction", RETRYABLE);
      }
      markedAt = System.nanoTime();
      try (Statement insert = session.createStatement()) {
        if (runCancellably(insert, () -> insert.executeUpdate(sql)) != 1) {
          throw new SQLException("the server has not stored the marker", "55000");
        }
        return null;
      } catch (SQLException e) {
        throw explainMarker(e);
      }
    }));
  }

  private static SQLException explainMarker(SQLException error) {
    String why;
    if (error.getErrorCode() == MysqlSql.DUPLICATE_KEY) {
      why = "the coordinator has stopped waiting for this commit";
    } else if (MysqlErrors.isCausedBySetting(error)) {
      why = "the session, the server or its settings have changed";
    } else if (MysqlErrors.isSetupMissing(error)) {
      why = "the table gavel.marker is missing, or this account may not use it";
    } else {
      return MysqlErrors.markConflict(error);
    }
    return new SQLException("the marker was not written, because " + why, RETRYABLE, error);
  }

  @Override
  void sendCommit() throws SQLException {
    if (!isAlone) {
      commitMarker();
    } else if (isUnchecked() && (mayHaveCommitted || !failover.mayReconnect())) {
      checkNoFailure();
      preventReplay();
      commitInOnePhase(MysqlSql.COMMIT);
    } else {
      isInFramework = false; // A driver that reconnects can lose earlier work without an error.
      super.sendCommit();
    }
  }

  /** After a reconnect, a new session answers COMMIT. Only UNLOCK proves the session. */
  private void commitMarker() throws SQLException {
    mayHaveCommittedMarker = true;
    boolean isCommitted = session.tryRun(MysqlSql.COMMIT, MysqlSql.READ_ONLY);
    if (!isCommitted) {
      session.query(MysqlSql.ROLLBACK);
      session.forget();
    }
    releaseLock();
    isCommitProven = isCommitted;
    mayHaveCommittedMarker = isCommitted;
    isClean = true;
    prepareForReuse();
    if (!isCommitted) {
      throw new SQLException("the server became read-only before the COMMIT", RETRYABLE,
          MysqlSql.READ_ONLY);
    }
  }

  boolean mayHaveCommittedMarker() {
    return mayHaveCommittedMarker;
  }

  /** Returns the evidence if the marker is known to be committed, and otherwise null. */
  Map<String, ?> findProof() {
    return isCommitProven ? evidence : null;
  }

  @Override
  void rollBackOpen() throws SQLException {
    if (isIntact || isUnchecked()) {
      session.query(MysqlSql.ROLLBACK);
      resetSession();
    } else {
      super.rollBackOpen();
      isIntact = !unproven;
    }
    if (isLocked && isClean) {
      prepareForReuse();
    }
  }

  /** The program may also have committed on the driver's connection, which leaves no trace. */
  @Override
  boolean wasRolledBack() throws SQLException {
    List<String> now = session.query("SELECT CONNECTION_ID(), @@autocommit");
    if (!now.get(0).equals(session.server().session())) {
      session.forget();
      return !mayHaveCommitted && countsBeforeCall == null;
    }
    checkCalls();
    return !mayHaveCommitted && now.get(1).equals("0") && (firstError != null || mayBeRolledBack);
  }

  /** Without the session, nothing can show that a statement has not committed. */
  @Override
  boolean isUnproven() {
    return unproven || !isIntact && !isUnchecked()
        && (mayHaveCommitted || countsBeforeCall != null);
  }

  @Override
  HeuristicException heuristic() {
    return new HeuristicException("work at " + slot.resource() + " may have been committed, "
        + "for example by a stored procedure, and changes may remain there; any other database "
        + "was rolled back", transaction.id());
  }

  /** The adapter kills a session that has held a marker for too long. */
  private void prepareForReuse() {
    if (markedAt != null && mayBeKilled(markedAt, MysqlSql.LATE_COMMIT_MILLIS)) {
      isClean = false;
      disconnect();
      return;
    }
    try {
      bulk.restore();
      session.renewIfExpired();
    } catch (SQLException e) {
      isClean = false;
      warn("could not be reset or identified again, and is closed", e);
      disconnect();
    }
  }
}
