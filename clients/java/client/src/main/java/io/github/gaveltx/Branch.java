package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;

/**
 * The work of a transaction on one connection.
 *
 * <pre>
 *   NEW ── begin ──▶ OPEN ── prepare, rollBack, or a stray end ──▶ ENDED
 * </pre>
 *
 * A branch that only read is not prepared. Its transaction at the server stays open until {@link
 * #endReader}, so its locks outlast the commits of the others.
 *
 * <p>Any thread may call {@link #rollBack}. A thread never holds the connections of two branches.
 */
final class Branch {
  /** How long a rollback may take before the connection is closed instead. */
  private static final Duration ROLLBACK = Duration.ofSeconds(10);
  private static final long CANCEL_PAUSE = TimeUnit.MILLISECONDS.toNanos(50);

  private enum State { NEW, OPEN, ENDED }

  /** Something that talks to the server. */
  interface Call<T> {
    T run() throws SQLException;
  }

  final Slot slot;
  /** The Connection or DataSource that has joined. */
  final Object source;
  /** What the program gets. */
  final Connection guarded;

  private final Transaction transaction;
  private final Background background;
  private final Session session;
  private final boolean wasAutoCommit;
  /** It is null without global isolation. */
  private final Barrier barrier;

  /** Held while a thread uses the connection. It guards the next three fields. */
  private final ReentrantLock inUse = new ReentrantLock();
  private State state = State.NEW;
  private Opening opening;
  /** The error that has put the server's transaction into its failed state. */
  private SQLException firstError;
  /** The branch has ended, and nothing proves that it was rolled back. */
  private volatile boolean unproven;
  /** The connection has another user now. A rollback in the background may come that late. */
  private volatile boolean released;

  /** Held during a cancel request, which must not hit a later statement. It guards running. */
  private final ReentrantLock cancelling = new ReentrantLock();
  private boolean running;

  Branch(Transaction transaction, Background background, Slot slot, Object source, Session session)
      throws SQLException {
    this.transaction = transaction;
    this.background = background;
    this.slot = slot;
    this.source = source;
    this.session = session;
    this.wasAutoCommit = session.connection.getAutoCommit();
    // A second guard would fail, and take the transaction of the first one along.
    String other = session.isIdle() ? null : session.query(Sql.BRANCH).get(0);
    if (other != null && !other.isEmpty()) {
      throw new RefusedException("the connection for " + slot.resource()
          + " has joined already: use one connection for each resource and transaction");
    }
    this.barrier = transaction.addBarrier();
    // The query is counted, because work before the join may have taken a lock.
    if (barrier != null && !session.isIdle()
        && !count(() -> session.query("SHOW transaction_isolation")).get(0).startsWith("read ")) {
      throw new RefusedException(Barrier.OTHER_LEVEL);
    }
    this.guarded = Guard.wrap(transaction, this, session.connection);
  }

  void begin(Options.Isolation isolation, List<Lock> locks, Deadline deadline) throws SQLException {
    run(false, () -> {
      session.connection.setAutoCommit(false);
      if (!locks.isEmpty()) {
        raiseFences(locks, deadline);
      }
      boolean wasOpen = !session.isIdle();
      opening = new Opening(session,
          first -> Sql.begin(transaction.id(), slot, isolation, first, locks, deadline.left(),
              wasOpen),
          this::failBy, source == session.connection, barrier != null);
      opening.begin();
      if (session.isIdle()) {
        throw new RefusedException("the connection for " + slot.resource() + " commits each "
            + "statement alone: use a wrapper that passes setAutoCommit(false) on");
      }
      state = State.OPEN;
      return null;
    });
  }

  boolean isIdle() throws SQLException {
    return session.isIdle();
  }

  private void raiseFences(List<Lock> locks, Deadline deadline) throws SQLException {
    if (!session.isIdle()) {
      throw new RefusedException("under a lock, join the connection before its first statement");
    }
    if (slot.readOnly()) {
      boolean isStandby = session.query(Sql.IS_STANDBY).get(0).equals("true");
      session.connection.rollback();
      if (isStandby) {
        return;
      }
    }
    session.queryDurably(Sql.raiseFences(locks, deadline.left()));
  }

  boolean hasBarrier() {
    return barrier != null;
  }

  /** Waits for the commits that the transaction has seen elsewhere, if it has global isolation. */
  void passBarrier() throws GavelException {
    if (barrier != null) {
      barrier.pass(() -> transaction.awaitCommits(slot));
    }
  }

  /** Makes a call whose results the other branches must catch up with. */
  <T> T count(Call<T> call) throws SQLException {
    if (barrier == null) {
      return call.run();
    }
    barrier.beginStatement();
    try {
      return call.run();
    } finally {
      barrier.endStatement();
    }
  }

  /** Runs a call of the program, and ends the transaction if its texts have ended the branch. */
  <T> T execute(List<String> texts, Call<T> call) throws SQLException {
    T result;
    try {
      result = run(true, () -> count(() -> opening.run(texts, () -> observe(call))));
    } catch (SQLException e) {
      throw transaction.explain(e);
    }
    transaction.checkNotFailed();
    return result;
  }

  private SQLException failBy(SQLException error) {
    transaction.fail(() -> Outcomes.failedAt(transaction.id(), slot.resource(), error));
    return error;
  }

  private <T> T observe(Call<T> call) throws SQLException {
    SQLException error = null;
    try {
      return call.run();
    } catch (SQLException e) {
      error = e;
      throw e;
    } finally {
      if (!session.hasFailed()) {
        firstError = null;
      } else if (firstError == null) {
        firstError = error;
      }
      if (session.isIdle()) {
        endedByStatement(error);
      }
    }
  }

  /** JDBC shows no command tags, so only the guard's error proves that nothing was committed. */
  private void endedByStatement(SQLException error) {
    state = State.ENDED;
    unproven = error == null || !Sql.GUARD_STATE.equals(error.getSQLState());
    transaction.fail(
        () -> unproven ? heuristic() : transaction.strayEnd(slot.resource(), "COMMIT"));
  }

  private <T> T run(boolean forProgram, Call<T> call) throws SQLException {
    inUse.lock();
    try {
      if (forProgram) {
        transaction.checkOpen();
      } else {
        transaction.checkNotFailed();
      }
      Background.Task watch = transaction.watchForDeadlock(slot.resource());
      setRunning(true);
      try {
        return call.run();
      } finally {
        setRunning(false);
        watch.interrupt();
      }
    } finally {
      inUse.unlock();
    }
  }

  private void setRunning(boolean now) {
    cancelling.lock();
    running = now;
    cancelling.unlock();
  }

  /** Ends the branch for a commit. Returns the evidence, or null if the branch only reads. */
  Map<String, ?> prepare() throws SQLException {
    return run(false, () -> {
      if (session.hasFailed() && firstError != null) {
        throw firstError;
      }
      if (!session.connection.isClosed()) {
        opening.checkUnseenLock();
      }
      List<String> found = checkBranch(
          slot.readOnly() ? Sql.BRANCH : Sql.inspect(slot, transaction.preparesReaders()));
      if (!slot.readOnly() && !found.get(1).equals("true")) {
        throw new SQLException("the coordinator's role " + slot.finisher() + " could not finish "
            + "the branch: make it a member of the role that owns the branch", "42501");
      }
      state = State.ENDED;
      if (slot.readOnly() || found.get(2).isEmpty()) {
        return null;
      }
      String lsn = session.queryDurably(Sql.prepare(slot)).get(0);
      String system = Long.toUnsignedString(Long.parseLong(found.get(3)));
      return Map.of("xid", found.get(2),
          "identity", Map.of("system", system, "database", found.get(4)),
          "position", Map.of("timeline", Long.parseLong(found.get(5), 16), "lsn", lsn));
    });
  }

  /** Ends a branch that only read. A rollback would drop its notifications and session settings. */
  void endReader(boolean isCommitted) {
    Background.Task limit = background.after(ROLLBACK, () -> abort(null));
    inUse.lock();
    try {
      if (isCommitted && !slot.readOnly() && !session.isIdle()) {
        session.query("CLOSE gavel_guard; COMMIT");
      }
    } catch (SQLException | RuntimeException e) {
      warn("only read, and may have lost its locks before the others committed", e);
    } finally {
      inUse.unlock();
      limit.cancel();
    }
    rollBack();
    release();
  }

  /** Runs a query that starts with the branch's name. The program may have bypassed the guard. */
  private List<String> checkBranch(String sql) throws SQLException {
    if (session.connection.isClosed()) {
      throw new SQLException("the connection was closed before the commit", "08003");
    }
    List<String> found = session.isIdle() ? null : session.query(sql);
    if (found == null || !slot.name().equals(found.get(0))) {
      state = State.ENDED;
      unproven = true;
      throw heuristic();
    }
    return found;
  }

  /** Cancels a running statement and rolls back. If that fails, it closes the connection. */
  void rollBack() {
    Background.Task limit = background.after(ROLLBACK, () -> abort(null));
    // A cancel request is lost if it overtakes its statement.
    while (!inUse.tryLock()) {
      cancel();
      LockSupport.parkNanos(CANCEL_PAUSE);
    }
    try {
      if (!released && !session.connection.isClosed()) {
        proveOwnership();
        if (!session.isIdle()) {
          session.connection.rollback();
        }
      }
    } catch (SQLException | RuntimeException e) {
      abort(e);
    } finally {
      state = State.ENDED;
      inUse.unlock();
      limit.cancel();
    }
  }

  private void proveOwnership() throws SQLException {
    // In a failed transaction nothing can be asked.
    if (state == State.OPEN && !session.hasFailed()) {
      unproven = session.isIdle() || !slot.name().equals(session.query(Sql.BRANCH).get(0));
    }
  }

  private void cancel() {
    cancelling.lock();
    try {
      if (running) {
        session.cancel();
      }
    } catch (SQLException e) {
      abort(e);
    } finally {
      cancelling.unlock();
    }
  }

  /** The server rolls back when the session ends. */
  private void abort(Exception why) {
    warn("could not be rolled back, and is closed", why);
    try {
      session.connection.abort(Runnable::run);
    } catch (SQLException | RuntimeException e) {
      warn("could not be closed", e);
    }
  }

  boolean isUnproven() {
    return unproven;
  }

  HeuristicException heuristic() {
    return new HeuristicException("a COMMIT or ROLLBACK in the block has ended the work at "
        + slot.resource() + ", and changes may remain there; the rest was rolled back",
        transaction.id());
  }

  /** Gives the ended branch's connection back, to its pool or to the program. */
  void release() {
    inUse.lock();
    released = true;
    inUse.unlock();
    Connection connection = session.connection;
    try (Connection borrowed = source == connection ? null : connection) {
      // Switching autocommit on commits, so the session must be idle.
      if (!connection.isClosed() && session.isIdle()) {
        connection.setAutoCommit(wasAutoCommit);
      } else if (borrowed == null) {
        connection.close();
      }
    } catch (SQLException | RuntimeException e) {
      warn("could not be given back", e);
    }
  }

  private void warn(String what, Exception cause) {
    Background.LOG.log(System.Logger.Level.WARNING,
        "the connection for " + slot.resource() + " " + what, cause);
  }
}
