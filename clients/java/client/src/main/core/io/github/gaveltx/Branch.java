package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import javax.sql.DataSource;

/**
 * The work of a transaction on one connection. This class has the states, the locking and the time
 * limits. A subclass has the statements of one database product.
 *
 * <pre>
 *   NEW ── begin ────────────────────────▶ OPEN ── prepare, commit, rollBack, stray end ──▶ ENDED
 *    └──── begin ──▶ DEFERRED ── first use ─┘
 * </pre>
 *
 * A branch that only read is not prepared. Its transaction at the server stays open until {@link
 * #endReader}, so its locks outlast the commits of the others. A prepared branch that stays on its
 * connection ignores {@link #rollBack} and {@link #release} until {@link #endAttached}.
 *
 * <p>Any thread may call {@link #rollBack}. A thread never holds the connections of two branches.
 */
abstract class Branch {
  /** How long a rollback may take before the connection is closed instead. */
  private static final Duration ROLLBACK = Duration.ofSeconds(10);
  private static final long CANCEL_PAUSE = TimeUnit.MILLISECONDS.toNanos(50);

  enum State { NEW, DEFERRED, OPEN, ENDED }

  /** How an attached branch leaves its connection. */
  enum End { COMMIT, ROLLBACK, DETACH }

  /** Something that talks to the server. */
  interface Call<T> {
    T run() throws SQLException;
  }

  /** Statements of the client that have no result. */
  interface Step {
    void run() throws SQLException;
  }

  /** Sends the client's own statements around a call. */
  interface Wrapper {
    <T> T run(Call<T> call) throws SQLException;
  }

  /** A local slot is replaced when a second resource joins. */
  volatile Slot slot;
  /** The Connection or DataSource that has joined. */
  final Object source;
  /** What the program gets. */
  final Connection guarded;

  final Transaction transaction;
  final Helpers helpers = new Helpers(this);
  final Wrapped wrapped;
  /** The outermost wrapper. */
  final Connection connection;
  final boolean wasAutoCommit;
  /** A statement has reported changed rows. Other statements may have written too. */
  volatile boolean hasWritten;
  /** The mark of a prepared branch that the coordinator must validate, or null. */
  volatile String mark;
  /** The running statement, for a driver that cannot cancel through the connection. */
  volatile Statement cancellable;
  /** The pool that has lent the connection, or null. */
  volatile PoolLimit pool;
  /** The branch is prepared, and still on its connection. */
  volatile boolean isAttached;

  final Background background;
  /** It is null without global isolation. */
  private final Barrier barrier;

  /** Held while a thread uses the connection. It guards changes of state, and the subclass. */
  private final ReentrantLock inUse = new ReentrantLock();
  volatile State state = State.NEW;
  /** The branch has ended, and nothing proves that it was rolled back. */
  volatile boolean unproven;
  /** A statement of the program was not sent. It may have been the cleanup of the session. */
  private volatile boolean hasRefusal;
  /** A thread has begun to end the attached branch. */
  private final AtomicBoolean isEnding = new AtomicBoolean();
  /** The connection has another user now. A rollback in the background may come that late. */
  private volatile boolean released;

  /** Held during a cancel request, which must not hit a later statement. It guards running. */
  private final ReentrantLock cancelling = new ReentrantLock();
  private boolean running;

  Branch(Transaction transaction, Background background, Slot slot, Object source,
      Wrapped wrapped) throws SQLException {
    this.transaction = transaction;
    this.background = background;
    this.slot = slot;
    this.source = source;
    this.wrapped = wrapped;
    this.connection = wrapped.outer();
    this.wasAutoCommit = connection.getAutoCommit();
    this.barrier = transaction.addBarrier();
    this.guarded = Guard.wrap(this, connection);
  }

  /** Reports whether no transaction is open at the server. */
  abstract boolean isIdle();

  /** Opens the branch or defers that. */
  void start() throws SQLException {
    connection.setAutoCommit(false);
    open();
  }

  /** Reports whether a commit in one phase survives a crash of the server. */
  boolean canCommitAlone() {
    return true;
  }

  /** Does what the branch could omit while it was alone. */
  void leaveOnePhase() throws SQLException {}

  /** Gives the server the time limits that the branch has omitted for a deferred timeout. */
  void applyTimeout() throws SQLException {}

  /** Replaces the slot of a branch that began alone. */
  void acceptSlot(Slot enlisted) throws SQLException {
    slot = enlisted;
  }

  /** Records that a framework's transaction manager has joined the connection. */
  void noteFramework() {}

  /** Reports whether another branch may have this branch's name after a commit in one phase. */
  boolean canReuseName() {
    return false;
  }

  /** Commits or rolls back an attached branch. */
  void sendDecision(boolean isCommit) throws SQLException {
    throw new IllegalStateException("this kind of branch cannot be attached");
  }

  /** Begins the server's transaction, and sets the state to OPEN. */
  abstract void open() throws SQLException;

  /** Reports whether the client's own statements must precede the program's next statement. */
  boolean hasPrefix() {
    return false;
  }

  /** Sends the prefix together with a statement, or else calls {@code alone}. */
  Object runFirst(FirstStatement statement, String method, Call<Object> alone) throws SQLException {
    return alone.run();
  }

  /** Runs a call of the program, and fails the transaction if its texts have ended the branch. */
  abstract <T> T runStatement(List<String> texts, Call<T> call) throws SQLException;

  /** Reports whether the settings of a helper must be kept from the others. */
  boolean switchesSettings() {
    return false;
  }

  /** Returns the effects of a call. It may ask the server. */
  Effects findEffects(Sender.Texts call) throws SQLException {
    return new Effects(call.join(), false);
  }

  /**
   * Returns what gives a call the settings and objects of its helper, or null if the call needs
   * nothing. The effects may be null.
   */
  Wrapper planCall(Sender.Texts call, Effects effects) {
    return null;
  }

  /** Records a new loan of the connection. It sends nothing. */
  void noteLoan(Helper loan) {}

  /** Ends the settings and objects of a helper. */
  void endHelper(Helper helper, Helper.End end) throws SQLException {}

  /** Gives a loan, or the outer block, the settings of another connection. */
  void copySettings(Helper loan, Connection sample) throws SQLException {}

  /** Removes the names of functions that the catalog shows not to write. */
  void removeReadingFunctions(Set<String> names) throws SQLException {}

  /** Reports whether a COMMIT that bypasses the client would succeed, until {@link #addGuard}. */
  boolean lacksGuard() {
    return false;
  }

  /** Makes a stray COMMIT fail from now on. */
  void addGuard() throws SQLException {}

  /** Lets the coordinator map the session to the transaction, unless it can already. */
  void sendTag() throws SQLException {}

  /** Returns the session for AwaitDeadlock, or null if the coordinator finds it by its tag. */
  Map<String, ?> lockSession() {
    return null;
  }

  /** Returns the text that stands for a savepoint method of JDBC in {@link #runStatement}. */
  String savepointText(String method) {
    return method.equals("rollback") ? "ROLLBACK TO" : "SAVEPOINT";
  }

  /** Returns what to throw for a call that sends no statement. It may have read streamed rows. */
  SQLException noteError(SQLException error) {
    return error;
  }

  /** Writes a message into the database's outbox. */
  void publish(Message message) throws SQLException {
    throw new RefusedException("embedded databases, MySQL and MariaDB have no outbox: publish at a "
        + "PostgreSQL resource of the transaction, not at " + slot.resource());
  }

  /** Reports whether the branch has provably only read. It takes no more writes then. */
  boolean sealIfReader() throws SQLException {
    return slot.readOnly();
  }

  /**
   * Prepares the branch and returns its evidence, or leaves a reader open and returns null. A
   * delegate stays open too, and its result is not null.
   */
  abstract Map<String, ?> vote() throws SQLException;

  /** Commits without PREPARE. After any error but InDoubtException, nothing was committed. */
  abstract void sendCommit() throws SQLException;

  /** Rolls back, and sets {@link #unproven} if the open transaction was not the branch. */
  abstract void sendRollback() throws SQLException;

  /** Cancels the statement of another thread, and returns when the server has the request. */
  abstract void sendCancel() throws SQLException;

  void begin() throws SQLException {
    boolean wasOpen = !isIdle();
    try {
      if (transaction.options.retries() > 0 && wasOpen) {
        throw new RefusedException("a retry would lose the work before the join: with retries, "
            + "join the connection before its first statement");
      }
      runExclusively(false, () -> {
        start();
        if (source == connection) {
          wrapped.markUsed();
        }
        return null;
      });
    } catch (SQLException e) {
      boolean isTooLate =
          e instanceof RefusedException || StandardSql.SNAPSHOT_TAKEN.equals(e.getSQLState());
      if (!wasOpen || !isTooLate || !(source instanceof DataSource)) {
        throw e;
      }
      // HikariCP does so without autocommit, after its test query, its first SQL or its schema.
      throw new RefusedException("the pool of " + slot.resource() + " has lent a connection "
          + "within a transaction, which rules out retries, locks and an isolation level: "
          + "switch the pool's autocommit on").causedBy(e);
    }
  }

  boolean isDeferred() {
    return state == State.DEFERRED;
  }

  /** Opens a deferred branch before a call that may reach the server unseen. */
  void ensureOpen() throws SQLException {
    if (isDeferred()) {
      runForProgram(() -> {
        openIfDeferred();
        return null;
      });
    }
  }

  /** Must come before the program gets an object that leads to the driver's connection. */
  void ensureGuard() throws SQLException {
    if (lacksGuard() && transaction.isOpen()) {
      runExclusively(true, () -> {
        addGuard();
        openIfDeferred();
        return null;
      });
    }
  }

  /** Must come before the program gets such an object, so its calls have the right settings. */
  void ensureSettings(Helper helper) throws SQLException {
    if (switchesSettings() && transaction.isOpen()) {
      Sender.Texts none = new Sender.Texts(helper, List.of(), List.of());
      runExclusively(true, () -> planCall(none, null).run(() -> null));
    }
  }

  private void openIfDeferred() throws SQLException {
    try {
      if (isDeferred()) {
        open();
      }
    } catch (SQLException e) {
      throw failBy(e);
    }
  }

  /** Tags the session while the transaction waits at another branch. */
  void tag() {
    if (!inUse.tryLock()) {
      return; // Each statement sends the tag first.
    }
    try {
      if (state == State.OPEN) {
        sendTag();
      }
    } catch (SQLException e) {
      failBy(e);
    } finally {
      inUse.unlock();
    }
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

  /** Runs a call of the program, which sends the texts. Takes the result of planCall. */
  <T> T execute(List<String> texts, Wrapper settings, Call<T> call) throws SQLException {
    return runForProgram(() -> count(() -> openAndRun(texts, settings, call)));
  }

  /** Runs like {@link #execute}, in one round trip with the prefix if there still is one. */
  Object executeFirst(FirstStatement first, String method, List<String> texts, Call<Object> call)
      throws SQLException {
    Call<Object> alone = () -> openAndRun(texts, null, call);
    return runForProgram(
        () -> count(() -> hasPrefix() ? runFirst(first, method, alone) : alone.run()));
  }

  private <T> T openAndRun(List<String> texts, Wrapper settings, Call<T> call) throws SQLException {
    if (lacksGuard() && !texts.stream().allMatch(FirstStatement::isQuery)) {
      addGuard();
    }
    openIfDeferred();
    Call<T> statement = () -> runStatement(texts, call);
    return settings == null ? statement.run() : settings.run(statement);
  }

  /** Asks the server which of some functions may write. An error fails the transaction. */
  Set<String> findWritingFunctions(Collection<String> names) throws SQLException {
    Set<String> writers = new HashSet<>(names);
    try {
      runForHelper(() -> removeReadingFunctions(writers));
    } catch (SQLException e) {
      throw failBy(e); // A program may ignore the error of its rollback.
    }
    return writers;
  }

  /** Keeps other threads from changing the session between the plan of a call and its run. */
  <T> T whileHolding(Call<T> call) throws SQLException {
    inUse.lock();
    try {
      return call.run();
    } finally {
      inUse.unlock();
    }
  }

  /** Holds the connection for the client's work before or after a helper's statements. */
  void runForHelper(Step step) throws SQLException {
    try {
      runExclusively(true, () -> {
        openIfDeferred();
        step.run();
        return null;
      });
    } catch (SQLException e) {
      throw transaction.explain(e);
    }
  }

  /** Fails the transaction, because a helper cannot get the result that it has without gavel. */
  GavelException refuse(String cause) {
    Supplier<GavelException> outcome = () -> Outcomes.aborted(
        transaction.id(), slot.resource() + ": " + cause, "ROLLED_BACK_BY_CLIENT", "25000");
    transaction.fail(outcome);
    return outcome.get();
  }

  private <T> T runForProgram(Call<T> call) throws SQLException {
    T result;
    try {
      result = runExclusively(true, call);
    } catch (SQLException e) {
      transaction.recordError(this, e);
      throw transaction.explain(e);
    }
    transaction.checkNotFailed();
    // After an error, only a rollback to a savepoint succeeds.
    transaction.errors.clear(slot.resource());
    return result;
  }

  /** Keeps the connection from returning to its pool. A rollback undoes no lock of a session. */
  void noteRefusal() {
    hasRefusal = true;
  }

  SQLException failBy(SQLException error) {
    transaction.recordError(this, error);
    transaction.fail(() -> Outcomes.failedAt(transaction.id(), slot.resource(), error));
    return error;
  }

  <T> T runExclusively(boolean forProgram, Call<T> call) throws SQLException {
    inUse.lock();
    try {
      if (forProgram) {
        transaction.checkOpen();
      } else {
        transaction.checkNotFailed();
      }
      Background.Task watch = transaction.watchForDeadlock(slot.resource(), !transaction.isOpen());
      setRunning(true);
      try {
        return call.run();
      } finally {
        setRunning(false);
        if (watch != null) {
          watch.interrupt();
        }
      }
    } finally {
      inUse.unlock();
    }
  }

  /** Makes a call on a JDBC object. The caller holds the connection. */
  <T> T runCancellably(Object target, Call<T> call) throws SQLException {
    cancellable = target instanceof Statement statement ? statement : null;
    try {
      return call.run();
    } finally {
      cancellable = null;
    }
  }

  private void setRunning(boolean now) {
    cancelling.lock();
    running = now;
    cancelling.unlock();
  }

  /** Ends the branch for a commit. Returns the evidence, or null if the branch only reads. */
  Map<String, ?> prepare() throws SQLException {
    return runExclusively(false, () -> {
      Map<String, ?> evidence = hasWork() ? vote() : null;
      state = State.ENDED;
      return evidence;
    });
  }

  /** Reports whether the branch has no changes to commit. An error fails the transaction. */
  boolean onlyReads() {
    try {
      return !hasWritten && runExclusively(false, () -> !hasWork() || sealIfReader());
    } catch (SQLException e) {
      transaction.recordError(this, e);
      transaction.failAt(slot.resource(), e);
      return false;
    }
  }

  /** A DataSource may have given the program another way to the connection. */
  private boolean hasWork() throws SQLException {
    if (!isIdle()) {
      openIfDeferred();
    }
    return !isDeferred();
  }

  /**
   * Commits the only branch of a transaction, or its delegate. A cancel request would end the
   * server's wait for its standbys, so the connection is closed instead when the limit is over.
   */
  void commitPlainly(Duration limit) throws SQLException {
    Background.Task timeout =
        transaction.deadline.isStarted() ? background.after(limit, this::disconnect) : null;
    inUse.lock();
    try {
      transaction.stopTimer();
      if (hasWork()) {
        sendCommit();
      }
      state = State.ENDED;
    } finally {
      inUse.unlock();
      if (timeout != null) {
        timeout.cancel();
      }
    }
  }

  /**
   * Frees the connection of an attached branch, and reports whether the server has confirmed the
   * commit or rollback. Any thread may call it, and only the first call has an effect.
   */
  boolean endAttached(End end) {
    if (!isAttached || isEnding.getAndSet(true)) {
      return false;
    }
    inUse.lock();
    try {
      return finishOrDetach(end);
    } finally {
      inUse.unlock();
    }
  }

  /** Reports whether the branch is attached, and no thread has begun to end it. */
  boolean isAwaitingDecision() {
    return isAttached && !isEnding.get();
  }

  private boolean finishOrDetach(End end) {
    // A commit may wait for a backup. A disconnect would detach the branch, so it has no limit.
    Background.Task limit =
        end == End.COMMIT ? null : background.after(ROLLBACK, this::disconnect);
    boolean isConfirmed = false;
    try {
      if (end != End.DETACH) {
        sendDecision(end == End.COMMIT);
        isConfirmed = true;
      }
    } catch (SQLException | RuntimeException e) {
      warn("is closed, and the coordinator finishes its branch", e);
    } finally {
      if (limit != null && !limit.cancel() || !isConfirmed) {
        disconnect();
      }
      isAttached = false;
      release();
    }
    return isConfirmed;
  }

  /** Ends a branch that only read. A rollback would drop its notifications and session settings. */
  void endReader(boolean isCommitted) {
    Background.Task limit = background.after(ROLLBACK, () -> abortConnection(null));
    inUse.lock();
    try {
      if (isCommitted && !slot.readOnly() && !isIdle()) {
        sendCommit();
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

  /** Cancels a running statement and rolls back. If that fails, it closes the connection. */
  void rollBack() {
    if (isAttached) {
      return; // The limit below must not close the connection of a waiting commit.
    }
    Background.Task limit = background.after(ROLLBACK, () -> abortConnection(null));
    // A cancel request is lost if it overtakes its statement.
    while (!inUse.tryLock()) {
      cancelStatement();
      LockSupport.parkNanos(CANCEL_PAUSE);
    }
    try {
      if (!released && !isAttached && !connection.isClosed()) {
        sendRollback();
      }
    } catch (SQLException | RuntimeException e) {
      abortConnection(e);
    } finally {
      state = State.ENDED;
      inUse.unlock();
      limit.cancel();
    }
  }

  private void cancelStatement() {
    cancelling.lock();
    try {
      if (running) {
        sendCancel();
      }
    } catch (SQLException e) {
      abortConnection(e);
    } finally {
      cancelling.unlock();
    }
  }

  /** The server rolls back when the session ends. */
  private void abortConnection(Exception why) {
    warn("could not be rolled back, and is closed", why);
    disconnect();
  }

  void disconnect() {
    try {
      wrapped.abortSession();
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

  /**
   * Frees the pool's slot of an abandoned branch. The connection is closed, because the program may
   * have unwrapped it, and could then write in the transaction of the next user.
   */
  void reclaim() {
    if (source != connection) {
      warn("is closed, because its transaction was not ended after the timeout", null);
      rollBack();
      disconnect();
      release();
    }
  }

  /** Gives the ended branch's connection back, to its pool or to the program. */
  void release() {
    if (released || isAttached) {
      return;
    }
    inUse.lock();
    released = true;
    inUse.unlock();
    try {
      giveBack();
    } catch (SQLException | RuntimeException e) {
      warn("could not be given back", e);
    }
  }

  void giveBack() throws SQLException {
    // On its own connection, the program can clean up after the transaction.
    if (hasRefusal && Eviction.canReplace(source)) {
      evict();
      return;
    }
    try (Connection borrowed = source == connection ? null : connection) {
      // Switching autocommit on commits, so the session must be idle.
      if (!connection.isClosed() && isIdle()) {
        restoreSettings();
      } else if (borrowed == null) {
        connection.close();
      }
    }
  }

  /** Ends the session, and makes the pool replace the connection. */
  void evict() throws SQLException {
    disconnect();
    new Eviction(pool, connection).run(background);
  }

  void restoreSettings() throws SQLException {
    connection.setAutoCommit(wasAutoCommit);
  }

  void warn(String what, Throwable cause) {
    Background.LOG.log(System.Logger.Level.WARNING,
        "the connection for " + slot.resource() + " " + what, cause);
  }
}
