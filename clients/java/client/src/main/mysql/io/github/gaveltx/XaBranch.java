package io.github.gaveltx;

import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.regex.Matcher;

/**
 * An XA branch at MySQL or MariaDB. The Go package internal/mysql/xabranch defines the protocol.
 * The server rejects COMMIT, ROLLBACK and implicit commits within a branch.
 *
 * <pre>
 *   alone     XA START, work, XA END, XA COMMIT ONE PHASE
 *   MariaDB   LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, XA COMMIT, UNLOCK
 *   MySQL     LOCK, XA START, work, INSERT_ROW, XA END, XA PREPARE, UNLOCK
 * </pre>
 *
 * A branch that began alone sends LOCK when a second resource joins. LOCK always precedes the row
 * and XA PREPARE, so a free user lock proves that a prepared branch is not attached.
 */
final class XaBranch extends MysqlBranch {
  private final String xid;
  private final boolean beganAlone;

  private long preparedAt;

  XaBranch(Gavel gavel, Transaction transaction, Slot slot, Object source, MysqlSession session,
      boolean isAlone) throws SQLException {
    super(gavel, transaction, slot, source, session);
    Matcher parts = parseName();
    this.xid = "'" + parts.group(1) + "','" + parts.group(2) + "'," + MysqlSql.XID_FORMAT;
    this.beganAlone = isAlone;
  }

  @Override
  void open() throws SQLException {
    if (!session.loadCached(slot) || !beganAlone && !tryLock()) {
      session.identify(slot);
    }
    if (!beganAlone) {
      ensureLock();
      if (MysqlSession.mayPrepare(slot)) {
        session.server().checkCanPrepare();
      }
    }
    startTransaction("XA START " + xid);
  }

  /**
   * The server ignores autocommit within a branch, and switching it costs two round trips. But a
   * wrapper or a reconnecting driver may change the session, where each statement would commit.
   */
  @Override
  boolean canKeepAutoCommit() throws SQLException {
    return source != connection && !wrapped.isObserved() && !failover.mayReconnect();
  }

  /**
   * With a binary log, a crash of MariaDB 11.8 turns an acknowledged ONE PHASE commit into a
   * prepared branch, which the coordinator would roll back.
   */
  @Override
  boolean canCommitAlone() {
    return !(session.server().isMariaDb() && session.server().hasBinlog());
  }

  @Override
  void leaveOnePhase() throws SQLException {
    runExclusively(false, () -> {
      checkNoFailure();
      ensureLock();
      return null;
    });
  }

  @Override
  <T> T runCancellably(Object target, Call<T> call) throws SQLException {
    // A second resource may join while this result streams, and LOCK could not be sent then.
    if (!isLocked && target instanceof Statement statement && statement.getFetchSize() != 0) {
      ensureLock();
    }
    return super.runCancellably(target, call);
  }

  /** Only a READ ONLY branch is known not to have written. Any other branch is prepared. */
  @Override
  Map<String, ?> vote() throws SQLException {
    checkNoFailure();
    if (slot.readOnly()) {
      session.refresh();
      return null;
    }
    checkProcedures();
    Map<String, ?> evidence = session.buildEvidence(insertRow(MysqlSql.INSERT_ROW));
    session.query("XA END " + xid);
    state = State.ENDED;
    preparedAt = System.nanoTime();
    try {
      session.query("XA PREPARE " + xid);
    } catch (SQLException | RuntimeException | Error e) {
      disconnect(); // The branch may be prepared. Without a vote, the coordinator rolls it back.
      throw e;
    }
    if (session.server().detaches()) {
      resetSession();
    } else if (slot.mayStayAttached()) {
      isAttached = true;
    } else {
      disconnect(); // No other session can finish the branch while this session exists.
    }
    return evidence;
  }

  @Override
  void sendDecision(boolean isCommit) throws SQLException {
    session.query((isCommit ? "XA COMMIT " : "XA ROLLBACK ") + xid);
    resetSession();
    long limit = isCommit ? MysqlSql.LATE_COMMIT_MILLIS : MysqlSql.LATE_ROLLBACK_MILLIS;
    if (mayBeKilled(preparedAt, limit)) {
      isClean = false;
    }
  }

  /** The program may have returned its connection to a pool, together with the attached branch. */
  @Override
  void disconnect() {
    super.disconnect();
    try {
      if (isAttached && !wrapped.driver().isClosed()) {
        wrapped.driver().abort(Runnable::run);
      }
    } catch (SQLException e) {
      warn("could not be closed", e);
    }
  }

  @Override
  void sendCommit() throws SQLException {
    checkNoFailure();
    checkProcedures();
    if (!beganAlone) {
      session.refresh(); // The test mode refuses what a prepare would refuse.
    }
    preventReplay();
    session.query("XA END " + xid);
    commitInOnePhase("XA COMMIT " + xid + " ONE PHASE");
  }

  /** MySQL logs the XID, and a parallel replica cannot apply two branches with the same XID. */
  @Override
  boolean canReuseName() {
    return isClean && !session.server().hasBinlog();
  }

  @Override
  void rollBackOpen() throws SQLException {
    try {
      session.query("XA END " + xid);
    } catch (SQLException e) {
      // XA END also fails after a deadlock. XA ROLLBACK then succeeds.
      if (e.getErrorCode() == MysqlSql.WRONG_XA_STATE || e.getErrorCode() == MysqlSql.UNKNOWN_XID) {
        unproven = state == State.OPEN && firstError == null;
      } else if (!MysqlSql.CONFLICTS.contains(e.getErrorCode())) {
        Background.LOG.log(System.Logger.Level.DEBUG, "XA END failed", e);
        disconnect();
        return;
      }
    }
    session.query("XA ROLLBACK " + xid);
    unproven = false;
    if (firstError != null) {
      session.query(MysqlSql.ROLLBACK); // CHECK_IDLE may have set the next transaction's level.
    }
    resetSession();
  }
}
