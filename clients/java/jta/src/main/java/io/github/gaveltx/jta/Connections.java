package io.github.gaveltx.jta;

import io.github.gaveltx.Loan;
import io.github.gaveltx.Transaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.ReentrantLock;
import javax.sql.DataSource;

/** The connections that have joined one transaction, and the savepoints across them. */
final class Connections {
  /** One savepoint at each database that has joined. */
  static final class Mark {
    private final Map<Connection, Savepoint> savepoints = new LinkedHashMap<>();
  }

  private final JtaTransaction owner;
  private final Transaction transaction;
  /** The key is not the name, so the client sees and refuses a second pool for one resource. */
  private final Map<EnlistingDataSource, Connection> joined = new ConcurrentHashMap<>();
  /** The target of each pool at its join. The lock guards this field and the next. */
  private final Map<EnlistingDataSource, DataSource> joinedTargets = new HashMap<>();
  /**
   * The targets of each pool when the program took the connections of its statements. Each target
   * has one of its statements, which is a write if any write ran at another target.
   */
  private final Map<EnlistingDataSource, Map<DataSource, String>> choices = new HashMap<>();
  /** A helper has caused the join of these pools, and the outer block has not used them yet. */
  private final Set<EnlistingDataSource> joinedByHelper = ConcurrentHashMap.newKeySet();
  /** Held during a join. A connection may have been handed to another thread. */
  private final ReentrantLock joining = new ReentrantLock();
  /** The open savepoints, the outermost first. */
  private final List<Mark> marks = new ArrayList<>();

  Connections(JtaTransaction owner, Transaction transaction) {
    this.owner = owner;
    this.transaction = transaction;
  }

  boolean isJoining() {
    return joining.isHeldByCurrentThread();
  }

  boolean hasJoined(EnlistingDataSource source) {
    return joined.containsKey(source);
  }

  Connection join(EnlistingDataSource source) throws SQLException {
    joining.lock();
    try {
      Connection connection = joined.get(source);
      if (connection == null) {
        DataSource target = source.routes.findTarget();
        source.routes.checkVisible(target);
        joinedTargets.put(source, target);
        connection = transaction.join(source.resource(), source.pool);
        // While it stays alone, a database that needs no XA then behaves as without gavel.
        connection.setClientInfo("io.github.gaveltx.framework", "jta");
        // All work at this database is younger than the open savepoints.
        for (Mark mark : marks) {
          addSavepoint(mark, connection);
        }
        joined.put(source, connection);
      }
      return connection;
    } finally {
      joining.unlock();
    }
  }

  /**
   * Prepares a joined connection for a helper's new loan, or for the outer block if the loan is
   * null. The session has the settings that the pool has made for its first borrower.
   */
  void adoptSettings(EnlistingDataSource source, Loan loan, boolean isFirstBorrower)
      throws SQLException {
    if (isFirstBorrower && loan != null) {
      joinedByHelper.add(source);
    }
    if (isFirstBorrower || loan == null && !joinedByHelper.remove(source)
        || !PoolHooks.arePresent(source.pool)) {
      return;
    }
    joining.lock(); // The pool may take its connections from a guarded pool.
    try {
      // Another target of a router may be a standby that is down.
      if (source.routes.findTarget() != joinedTargets.get(source)) {
        return;
      }
      if (loan == null) {
        Loan.copySettings(joined.get(source));
      } else {
        loan.copySettings();
      }
    } catch (SQLException | RuntimeException e) {
      owner.markRollbackOnly(e); // The borrower would have the settings of another borrower.
      throw e;
    } finally {
      joining.unlock();
    }
  }

  /** Precedes the join for a helper, if {@link #adoptSettings} may need a second connection. */
  void keepSpareConnection(EnlistingDataSource source) {
    Loan.keepSpareConnection(transaction, source.resource());
  }

  void joinAll(List<EnlistingDataSource> sources) throws SQLException {
    Map<String, DataSource> pools = new HashMap<>();
    sources.forEach(source -> pools.put(source.resource(), source.pool));
    joining.lock();
    try {
      transaction.joinAll(pools);
      for (EnlistingDataSource source : sources) {
        join(source);
      }
    } finally {
      joining.unlock();
    }
  }

  /**
   * Joins, and refuses a statement that a router means for another database.
   *
   * @param chosen was the router's target when the program took its connection
   */
  Connection joinForStatement(EnlistingDataSource source, DataSource chosen, String sql)
      throws SQLException {
    joining.lock();
    try {
      Connection connection = join(source);
      DataSource target = joinedTargets.get(source);
      source.routes.checkSameDatabase(connection, target, source.routes.findTarget(), sql);
      Map<DataSource, String> used = choices.computeIfAbsent(source, unused -> new HashMap<>());
      if (chosen != null && used.putIfAbsent(chosen, sql) != null && chosen != target
          && Routes.mayWrite(sql)) {
        used.put(chosen, sql);
      }
      // A single early choice does not count: Hibernate takes a connection before the key is set.
      if (used.size() > 1) {
        for (Map.Entry<DataSource, String> use : used.entrySet()) {
          source.routes.checkSameDatabase(connection, target, use.getKey(), use.getValue());
        }
      }
      return connection;
    } finally {
      joining.unlock();
    }
  }

  /** Two wrappers of one pool share a connection, whose first savepoint must stay. */
  private static void addSavepoint(Mark mark, Connection connection) throws SQLException {
    if (!mark.savepoints.containsKey(connection)) {
      mark.savepoints.put(connection, connection.setSavepoint());
    }
  }

  Mark setSavepoint() throws SQLException {
    Mark mark = new Mark();
    for (Connection connection : joined.values()) {
      addSavepoint(mark, connection);
    }
    marks.add(mark);
    return mark;
  }

  void rollBackTo(Mark mark) throws SQLException {
    for (Map.Entry<Connection, Savepoint> at : mark.savepoints.entrySet()) {
      at.getKey().rollback(at.getValue());
    }
    marks.subList(marks.indexOf(mark) + 1, marks.size()).clear();
  }

  void release(Mark mark) throws SQLException {
    marks.remove(mark);
    for (Map.Entry<Connection, Savepoint> at : mark.savepoints.entrySet()) {
      at.getKey().releaseSavepoint(at.getValue());
    }
  }
}
