package io.github.gaveltx;

import static io.github.gaveltx.StandardSql.SNAPSHOT_TAKEN;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/**
 * The first statements of a branch, up to the one that would take its snapshot. The join has taken
 * that already, so for SET TRANSACTION and LOCK TABLE the branch begins again with them. It is
 * never left without the guard's cursor, because a connection from unwrap could commit.
 */
final class Opening {
  private static final Lead QUERY = new Lead(List.of("SELECT"));

  /** Begins the branch with statements before its snapshot, and returns the isolation level. */
  interface Beginning {
    String send(List<String> first) throws SQLException;
  }

  private final String resource;
  private final Session session;
  private final Beginning beginning;
  /** Fails the transaction, because the branch may lack its lock or its guard. */
  private final Function<SQLException, SQLException> fail;
  /** The program has the connection below the guard too. */
  private final boolean hasGaps;
  /** The transaction has global isolation, so the level must stay READ COMMITTED. */
  private final boolean isIsolated;

  private final List<String> statements = new ArrayList<>();
  /** The statements are all that the transaction has done. */
  private boolean canRestart;
  private boolean isOver;
  /** The level is above READ COMMITTED. */
  private boolean keepsSnapshot;
  private boolean isSerializable;
  /** The branch has run a passive statement, such as NOTIFY. No later LOCK TABLE is refused. */
  private boolean hasPassive;
  /** The result of {@link BranchSql#COUNT_LOCKS} after the last statement that was seen. */
  private List<String> knownLocks = List.of("0", "0");

  Opening(String resource, Session session, Beginning beginning,
      Function<SQLException, SQLException> fail, boolean hasGaps, boolean isIsolated) {
    this.resource = resource;
    this.session = session;
    this.beginning = beginning;
    this.fail = fail;
    this.hasGaps = hasGaps;
    this.isIsolated = isIsolated;
  }

  void begin() throws SQLException {
    canRestart = session.isIdle();
    declareCursor(List.of());
    if (hasGaps && !canRestart) {
      noteLocks();
    }
  }

  /** Runs a call of the program, which sends the texts. */
  <T> T run(List<String> texts, Branch.Call<T> call) throws SQLException {
    if (isOver) {
      return call.run();
    }
    Lead lead = new Lead(texts);
    Lead strict = hasPassive ? QUERY : lead.hasPassive ? Lead.beforePassive(texts) : lead;
    if (lead.assignsNumber && (isSerializable || lead.setsSerializable)) {
      if (!strict.assignsNumber) {
        warnOfLateLock("at SERIALIZABLE, add IN EXCLUSIVE MODE");
      }
      lead = strict; // Before the snapshot, this lock would be refused.
    }
    if (canRestart && (lead.setsMode || keepsSnapshot && lead.locks)) {
      restartBranch(lead);
    } else if (strict.hasQuery) {
      checkUnseenLock();
    }
    if (!isOver && keepsSnapshot && (strict.locksLate || strict.locks && !canRestart)) {
      throw failAsTooLate(null);
    }
    if (!isOver && keepsSnapshot && (lead.locksLate || lead.locks && !canRestart)) {
      warnOfLateLock("send it as the transaction's first statement");
    }
    hasPassive |= lead.hasPassive;
    boolean couldRestart = canRestart;
    canRestart = false; // After an error, the program may roll back to a savepoint and go on.
    T result;
    try {
      result = call.run();
    } catch (SQLException e) {
      throw lead.setsMode && SNAPSHOT_TAKEN.equals(e.getSQLState()) ? failAsTooLate(e) : e;
    }
    statements.addAll(lead.statements);
    canRestart = couldRestart && lead.isWhole;
    isOver |= lead.hasQuery;
    return result;
  }

  /** Records statements that have switched local settings, so a restart repeats them. */
  void noteSettings(List<String> sent) {
    if (!isOver) {
      statements.addAll(sent);
    }
  }

  /** Throws or warns if a statement that bypassed the guard may have been a LOCK TABLE. */
  void checkUnseenLock() throws SQLException {
    if (hasGaps && keepsSnapshot && !isOver && !session.isIdle() && !session.hasFailed()) {
      String againstWriters = session.query(BranchSql.COUNT_LOCKS).get(1);
      boolean hasNewLock = Long.parseLong(againstWriters) > Long.parseLong(knownLocks.get(1));
      if (hasNewLock && hasPassive) {
        warnOfLateLock("send it first, on the connection that join returns");
      } else if (hasNewLock) {
        throw fail.apply(new SQLException("above READ COMMITTED, LOCK TABLE must come before the "
            + "snapshot: send it on the connection that join returns", SNAPSHOT_TAKEN));
      }
    }
  }

  /** Released programs lock after a passive statement, so that lock is not refused. */
  private void warnOfLateLock(String advice) {
    Background.LOG.log(System.Logger.Level.WARNING, "LOCK TABLE at " + resource + " follows the "
        + "snapshot, so the transaction may read stale rows of the locked table; " + advice);
  }

  private void restartBranch(Lead lead) throws SQLException {
    if (!session.query(BranchSql.COUNT_LOCKS).equals(knownLocks)) {
      // Work that bypassed the guard, such as a COPY, has taken the snapshot. It must stay.
      checkUnseenLock();
      isOver = true;
      return;
    }
    List<String> first = new ArrayList<>(statements);
    first.addAll(lead.early);
    try {
      if (lead.locks && !lead.setsMode) {
        // While it waits here, the coordinator can find a deadlock.
        for (String statement : lead.early) {
          session.repeatStatement(statement);
        }
      }
      session.connection.rollback();
      declareCursor(first);
      noteLocks();
    } catch (SQLException e) {
      throw fail.apply(e);
    }
  }

  private void declareCursor(List<String> first) throws SQLException {
    String level = beginning.send(first);
    keepsSnapshot = !level.startsWith("read ");
    isSerializable = level.equals("serializable");
    if (keepsSnapshot && isIsolated) {
      throw new RefusedException(Barrier.OTHER_LEVEL);
    }
  }

  private void noteLocks() throws SQLException {
    if (keepsSnapshot) {
      knownLocks = session.query(BranchSql.COUNT_LOCKS);
    }
  }

  private SQLException failAsTooLate(SQLException cause) {
    return fail.apply(new SQLException("SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must "
        + "come before the snapshot that join takes: send them before join, or else join before "
        + "the connection's first statement and send them before any savepoint",
        SNAPSHOT_TAKEN, cause));
  }
}
