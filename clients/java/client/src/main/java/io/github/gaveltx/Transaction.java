package io.github.gaveltx;

import io.github.gaveltx.OutcomeLog.Outcome;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.sql.DataSource;

/**
 * One transaction over several databases. Threads may share it and its connections.
 *
 * <pre>
 *   OPEN ── commit ──▶ ENDING ── decided ──▶ COMMITTED
 *     └──── close ───────┴──── otherwise ──▶ ENDED
 * </pre>
 *
 * A timeout, a deadlock, a failed join, or a stray commit or rollback fails the transaction. Its
 * branches roll back at once, and later statements and the commit throw the cause.
 */
public final class Transaction implements AutoCloseable {
  /** Most statements end sooner, and cost no call of AwaitDeadlock. */
  private static final Duration DEADLOCK_DELAY = Duration.ofMillis(200);
  /** A transaction that is still open this long after its timeout counts as abandoned. */
  private static final Duration ABANDON_DELAY = Duration.ofSeconds(5);

  private enum State { OPEN, ENDING, COMMITTED, ENDED }

  final Options options;
  final ExtendedOptions.IdempotencyKey idempotencyKey;
  final List<Lock> locks;
  final Deadline deadline;
  final boolean isTest;
  final boolean isIsolated;
  final Snapshots snapshots;
  final PoolGate gate;
  final PoolGate.User poolUser;
  final DatabaseErrors errors = new DatabaseErrors();

  private final Background background;
  private final Duration patience;
  private final OutcomeLog outcomes;
  private final long startNanos = System.nanoTime();
  /** It is null unless another service has begun the transaction. */
  private final Part part;
  private final List<Barrier> barriers = new ArrayList<>();
  private final Enlistment enlistment;
  private final BranchFactory factory;
  private final List<Branch> branches = new CopyOnWriteArrayList<>();
  /** Makes a new exception for each call, because one instance cannot suppress itself. */
  private final AtomicReference<Supplier<GavelException>> failure = new AtomicReference<>();

  /** Held by join, commit and close. It guards the enlistment and writes of state. */
  private final ReentrantLock lifecycle = new ReentrantLock();
  private volatile State state = State.OPEN;
  /** It is null while the timeout is deferred. */
  private volatile Background.Task timer;
  private volatile List<String> pending = List.of();
  private volatile boolean hasOnlyReaders;

  Transaction(Gavel gavel, ExtendedOptions extended, List<Lock> locks, Part part) {
    this.part = part;
    this.background = gavel.background;
    this.options = extended.base();
    this.idempotencyKey = extended.idempotencyKey;
    this.locks = locks;
    this.gate = gavel.poolGate;
    this.poolUser = new PoolGate.User(options.resources());
    this.deadline = new Deadline(options.timeout());
    this.isIsolated = gavel.isIsolated(extended);
    this.enlistment = new Enlistment(gavel, extended, deadline, part, errors);
    this.snapshots = new Snapshots(gavel, extended, enlistment);
    this.patience = gavel.patience;
    this.outcomes = gavel.outcomes;
    this.isTest = gavel.testMode;
    boolean mayStayAlone = options.resources().size() <= 1
        && locks.isEmpty() && snapshots.level == GlobalLevel.NONE
        && part == null && idempotencyKey == null && !Attempt.needsCoordinator();
    this.factory = new BranchFactory(gavel, this, enlistment, mayStayAlone && !options.readOnly());
    if (!extended.isTimeoutDeferred || !mayStayAlone || !gavel.plainCommit && !isTest) {
      deadline.start();
    }
    if (part != null) {
      part.attach(enlistment, addBarrier());
    }
  }

  void begin() throws GavelException {
    if (!factory.isPlain()) {
      enlistment.begin(options.resources());
    }
    if (deadline.isStarted()) {
      scheduleTimer();
    }
  }

  /** Starts a deferred timeout. Further calls have no effect. */
  void startTimeout() {
    if (deadline.start()) {
      scheduleTimer();
    }
  }

  private void scheduleTimer() {
    timer = background.after(deadline.left(), this::handleTimeout);
  }

  private void cancelTimer() {
    if (timer != null) {
      timer.cancel();
    }
  }

  /** Returns the level that this transaction has, which is never DEFAULT. */
  public GlobalLevel globalLevel() {
    return snapshots.level;
  }

  /** Returns READ_COMMITTED if that is the {@link #globalLevel}, and otherwise NONE. */
  public GlobalIsolation globalIsolation() {
    return isIsolated ? GlobalIsolation.READ_COMMITTED : GlobalIsolation.NONE;
  }

  /** Returns the id. It is "" before the first resource, and if no coordinator is needed. */
  public String id() {
    return enlistment.id();
  }

  /** Reports whether a timeout, a deadlock or a stray end has failed the transaction. */
  public boolean hasFailed() {
    return !isCommitted() && failure.get() != null || isOpen() && deadline.hasPassed();
  }

  /** Returns the resources that were unreachable at the commit. They commit when they are back. */
  public List<String> pending() {
    return pending;
  }

  /**
   * Borrows a connection until the transaction ends, and returns it for the work at a resource. A
   * second call returns the same connection. See {@link #join(String, Connection)}.
   */
  public Connection join(String resource, DataSource pool) throws SQLException {
    return joinOnce(resource, pool, true);
  }

  /**
   * Makes a connection a part of the transaction. At PostgreSQL, that includes its uncommitted
   * work. A connection to MySQL or MariaDB must have no open transaction, and may be closed at the
   * end, as after an error.
   *
   * <p>Use the returned connection for the work. Its {@code close} does nothing, its {@code commit}
   * and {@code rollback} fail the transaction, and it refuses statements after the end. The given
   * connection can be used as before once the transaction has ended. Calls on it would pass no
   * barrier, so at the global level READ_COMMITTED only a DataSource can join.
   *
   * @throws SQLException if the connection cannot join, which fails the transaction
   */
  public Connection join(String resource, Connection connection) throws SQLException {
    return joinOnce(resource, connection, true);
  }

  /**
   * Joins the pools of several resources, in the order of their names. {@link #join(String,
   * DataSource)} then returns their connections. Call it first if the {@link GlobalLevel} uses
   * snapshots, because a snapshot can expire before a later join.
   *
   * @throws SQLException if a pool cannot join, which fails the transaction
   */
  public void joinAll(Map<String, ? extends DataSource> pools) throws SQLException {
    TreeSet<String> resources = new TreeSet<>(pools.keySet());
    for (String resource : resources) {
      joinOnce(resource, pools.get(resource), resource.equals(resources.last()));
    }
  }

  private Connection joinOnce(String resource, Object source, boolean isLast) throws SQLException {
    lifecycle.lock();
    Branch earlier = findBranch(resource);
    try {
      checkOpen();
      Branch branch = earlier;
      if (branch == null) {
        snapshots.checkJoin(resource, locks);
        branch = factory.create(resource, source);
        branches.add(branch);
        gate.connect(poolUser, resource); // A lazy proxy has connected by now.
        branch.begin();
        if (!isTest && !branch.canCommitAlone()) {
          factory.leavePlainMode(List.of());
        }
      } else if (branch.source != source && branch.guarded != source) {
        throw new RefusedException("resource " + resource
            + " has joined already: use the connection that the first join returned");
      }
      if (isLast) {
        snapshots.importAt(branches);
      }
      return branch.guarded;
    } catch (SQLException | RuntimeException e) {
      if (earlier != null) {
        earlier.noteRefusal(); // The program may have asked for the connection to clean up.
      }
      if (state == State.OPEN) {
        errors.add(resource, e); // A wait for the pool can outlast the timeout.
        failAt(resource, e);
      }
      if (e instanceof GavelException && !deadline.hasPassed() || state != State.OPEN) {
        throw e;
      }
      throw failure.get().get();
    } finally {
      lifecycle.unlock();
    }
  }

  /** Reports whether a replica is enough. Locks and global isolation need the primary. */
  boolean canUseReplica() {
    return options.readOnly() && locks.isEmpty() && globalLevel() == GlobalLevel.NONE;
  }

  /** Returns the level of each branch. */
  Options.Isolation isolation() {
    return snapshots.branchLevel();
  }

  private Branch findBranch(String resource) {
    for (Branch branch : branches) {
      if (branch.slot.resource().equals(resource)) {
        return branch;
      }
    }
    return null;
  }

  /**
   * Writes a message into the outbox of a resource that has joined. It is sent if the transaction
   * commits.
   */
  public void publish(String resource, Message message) throws SQLException {
    Branch branch = findBranch(resource);
    if (branch == null) {
      throw new RefusedException("resource " + resource + " must join before publish");
    }
    branch.publish(message);
  }

  /**
   * Begins a request that carries this transaction to another service.
   *
   * @param target names the request in error messages
   * @throws GavelException if the request must not be sent. The transaction cannot commit then.
   */
  public ServiceCall beginCall(String target) throws GavelException {
    lifecycle.lock();
    try {
      checkOpen();
      snapshots.refuse(Snapshots.NO_SERVICES);
      if (!locks.isEmpty()) {
        throw new RefusedException("a called service cannot check the token of lock "
            + locks.get(0).name() + ": make the call outside the transaction");
      }
      if (!isTest) {
        factory.leavePlainMode(List.of());
        enlistment.announceCall();
        branches.forEach(Branch::tag); // The service may wait in a deadlock with these branches.
      }
      return new ServiceCall(this, enlistment.remoteVotes, target);
    } catch (GavelException | RuntimeException e) {
      failAt(target, e);
      throw e;
    } finally {
      lifecycle.unlock();
    }
  }

  /**
   * Prepares all branches, and returns when the transaction is committed. An interrupt does not end
   * the wait for the decision, and stays set.
   *
   * @throws AbortedException if it was rolled back
   * @throws LockLostException if it was rolled back because of a lock
   * @throws InDoubtException if no coordinator has answered within the client's patience, or the
   *     answer to a plain COMMIT is lost
   * @throws HeuristicException if the databases may disagree
   * @throws RefusedException if it has ended before
   */
  public void commit() throws GavelException {
    lifecycle.lock();
    try {
      if (state != State.OPEN) {
        throw newEndedError();
      }
      state = State.ENDING;
      Outcome outcome = Outcome.UNKNOWN;
      try {
        commitBranches();
        outcome = Outcome.COMMITTED;
      } catch (GavelException e) {
        outcome = Outcome.of(e);
        throw e;
      } finally {
        enlistment.attached.detachAll();
        if (state == State.ENDING) {
          state = State.ENDED;
        }
        recordOutcome(outcome);
      }
    } finally {
      lifecycle.unlock();
    }
  }

  private void recordOutcome(Outcome outcome) {
    if (part == null && (!branches.isEmpty() || !id().isEmpty() || failure.get() != null)) {
      outcomes.record(id(), outcome, startNanos);
    }
  }

  private void commitBranches() throws GavelException {
    snapshots.release();
    gate.leave(poolUser);
    if (!enlistment.remoteVotes.isComplete()) {
      throw abortCommit("a called service", new SQLException("the response has not arrived yet"));
    }
    if (factory.canCommitPlainly()) {
      commitPlainly();
      return;
    }
    List<Branch> readers = prepareOrRollBack();
    Delegate delegate = factory.findDelegate(branches);
    if (part != null) { // A reader's locks would block the caller's next request.
      readers.forEach(reader -> reader.endReader(true));
      readers.clear();
    }
    try {
      if (delegate == null) {
        pending = enlistment.commit();
      } else {
        pending = commitByGrant(delegate);
      }
      state = State.COMMITTED;
    } finally {
      readers.forEach(reader -> reader.endReader(isCommitted()));
    }
  }

  /** Commits the delegate with its marker, and returns the resources that have yet to commit. */
  private List<String> commitByGrant(Delegate delegate) throws GavelException {
    Branch branch = delegate.branch();
    commitDelegate(delegate, branch);
    branch.release();
    try {
      return enlistment.reportDelegate(delegate.findProof());
    } catch (AbortedException e) {
      SQLException cause = delegate.findLateError(); // The rollback shows that COMMIT has failed.
      throw cause == null ? e : Outcomes.failedAt(id(), branch.slot.resource(), cause);
    }
  }

  /** Only this client can write the marker, so any failure before the COMMIT is a rollback. */
  private void commitDelegate(Delegate delegate, Branch branch) throws GavelException {
    try {
      Json grant = enlistment.requestGrant(branch.slot);
      delegate.commitGranted(grant, deadline.left().plus(patience));
    } catch (CallFailure refusal) {
      if (refusal.isOutcome()) {
        fail(() -> Outcomes.of(refusal));
      }
      throw abortCommit("the coordinator", Outcomes.of(refusal));
    } catch (Delegate.DecidedException e) {
      GavelException outcome = abortCommit(branch.slot.resource(), e, e.getMessage());
      throw outcome instanceof AbortedException
          ? Objects.requireNonNullElse(enlistment.findRollbackOutcome(), outcome)
          : outcome;
    } catch (SQLException | RuntimeException | Error e) {
      if (!delegate.mayHaveCommittedMarker()) {
        recordError(branch, e);
        throw abortCommit(branch.slot.resource(), e);
      }
      branch.warn("has not confirmed its commit, so the coordinator reads its marker", e);
      if (delegate.findLateError() == null) {
        branch.disconnect();
      }
    }
  }

  private void commitPlainly() throws GavelException {
    for (Branch branch : branches) {
      try {
        branch.commitPlainly(deadline.left().plus(patience));
      } catch (InDoubtException e) {
        branches.forEach(Branch::disconnect);
        branches.forEach(Branch::release);
        errors.add(branch.slot.resource(), e.getCause());
        enlistment.abandon("the outcome of a commit in one phase is unknown");
        throw e;
      } catch (SQLException | RuntimeException | Error e) {
        recordError(branch, e);
        GavelException outcome = abortCommit(branch.slot.resource(), e);
        throw branch == branches.get(0) ? outcome : new HeuristicException("in test mode, the "
            + "databases before " + branch.slot.resource() + " have committed", "").causedBy(e);
      }
    }
    state = State.COMMITTED;
    branches.forEach(Branch::release);
    if (!options.readOnly()) {
      enlistment.noteLocalCommit(branches.get(0).canReuseName());
    }
  }

  /** Throws if the transaction has failed. Otherwise the timeout no longer rolls it back. */
  void stopTimer() throws GavelException {
    cancelTimer();
    checkNotFailed();
  }

  /** Returns the branches that only read. They are still open, as is the delegate, if any. */
  private List<Branch> prepareOrRollBack() throws GavelException {
    List<Branch> readers = new ArrayList<>();
    try {
      checkNotFailed();
      factory.chooseDelegate(branches);
      checkNotFailed();
      Delegate delegate = factory.findDelegate(branches);
      if (delegate != null) {
        delegate.checkContinuity();
      }
      enlistment.awaitRoom(branches.stream().filter(b -> !b.slot.readOnly() && !isDelegate(b))
          .map(b -> b.slot.resource()).toList());
      for (Vote vote : Vote.collectAll(branches, background)) {
        String resource = vote.branch().slot.resource();
        if (vote.branch().isAttached) {
          enlistment.attached.add(vote.branch());
        }
        if (vote.error() != null) {
          recordError(vote.branch(), vote.error());
          failAt(resource, vote.error());
        } else if (vote.evidence() == null) {
          readers.add(vote.branch());
        } else if (!isDelegate(vote.branch())) {
          enlistment.notePrepared(resource, vote.evidence(), vote.branch().mark);
        }
      }
      if (factory.findDelegate(branches) == null) { // A branch can give the role up in its vote.
        stopTimer();
      } else {
        checkNotFailed(); // The timeout still limits the waits for the grant and the marker.
      }
    } catch (SQLException | RuntimeException | Error e) {
      throw abortCommit("the coordinator", e);
    }
    branches.stream().filter(branch -> !readers.contains(branch) && !isDelegate(branch))
        .forEach(Branch::release);
    return readers;
  }

  private boolean isDelegate(Branch branch) {
    Delegate delegate = factory.findDelegate(branches);
    return delegate != null && delegate.branch() == branch;
  }

  private GavelException abortCommit(String resource, Throwable error) {
    return abortCommit(resource, error, "a branch could not be prepared");
  }

  /** Rolls back after an error of the commit, and returns the outcome. */
  private GavelException abortCommit(String resource, Throwable error, String reason) {
    failAt(resource, error);
    GavelException outcome = failure.get().get();
    try {
      rollBack(reason);
    } catch (HeuristicException heuristic) {
      heuristic.addSuppressed(outcome);
      return heuristic;
    }
    return outcome;
  }

  /** Reports whether the locks of a branch that only read must survive a crash of its database. */
  boolean preparesReaders() {
    return isIsolated && !hasOnlyReaders || !locks.isEmpty() || snapshots.needsMarks();
  }

  /**
   * Finds out whether any branch has written. Without a writer, global isolation needs no prepared
   * readers, so such a transaction commits at a delegate without slots.
   */
  void checkForWriters() {
    hasOnlyReaders = isIsolated && locks.isEmpty() && !enlistment.hasRemoteWork()
        && branches.stream().allMatch(Branch::onlyReads);
  }

  /** Returns the barrier of a new branch, or null without global isolation. */
  Barrier addBarrier() {
    return isIsolated ? new Barrier(barriers) : null;
  }

  /** Passes the barrier of a branch, or fails the transaction and throws. */
  void awaitCommits(Slot slot) throws GavelException {
    checkOpen();
    if (isTest) {
      return;
    }
    try {
      enlistment.awaitCommits(slot);
    } catch (CallFailure refusal) {
      checkOpen();
      fail(() -> Outcomes.failedAtBarrier(id(), slot.resource(), refusal));
      checkNotFailed();
    }
  }

  /**
   * Rolls back, unless the transaction has ended. A running statement is cancelled. A connection
   * that cannot roll back is closed.
   *
   * @throws HeuristicException if changes may remain
   */
  @Override
  public void close() throws HeuristicException {
    lifecycle.lock();
    try {
      if (state == State.OPEN) {
        state = State.ENDED;
        gate.leave(poolUser);
        snapshots.release();
        rollBack("the client rolled back");
        recordOutcome(Outcome.ROLLED_BACK);
      }
    } catch (HeuristicException e) {
      recordOutcome(Outcome.HEURISTIC);
      throw e;
    } finally {
      lifecycle.unlock();
    }
  }

  private void rollBack(String reason) throws HeuristicException {
    cancelTimer();
    branches.forEach(Branch::rollBack);
    branches.forEach(Branch::release);
    enlistment.rollBack(reason);
    for (Branch branch : branches) {
      if (branch.isUnproven()) {
        throw branch.heuristic();
      }
    }
  }

  boolean isCommitted() {
    return state == State.COMMITTED;
  }

  boolean hasEndedWithoutCommit() {
    return state == State.ENDED;
  }

  boolean isOpen() {
    return state == State.OPEN;
  }

  void checkOpen() throws GavelException {
    if (state != State.OPEN) {
      throw newEndedError();
    }
    checkNotFailed();
  }

  private RefusedException newEndedError() {
    return new RefusedException("the transaction has ended, and takes no more work: finish all "
        + "work in its block, or begin a new transaction", "", "25000", false);
  }

  void checkNotFailed() throws GavelException {
    if (deadline.hasPassed()) {
      failByTimeout();
    }
    for (Lock lock : locks) {
      if (!lock.isHeld()) {
        fail(() -> new LockLostException(
            "the transaction was rolled back: lock " + lock.name() + " is no longer held", id()));
      }
    }
    if (failure.get() != null) {
      throw failure.get().get();
    }
  }

  /** Returns what to throw for the error of a statement, which a failure may have cancelled. */
  SQLException explain(SQLException error) {
    if (part != null && failure.get() == null) {
      part.recordError(error);
    }
    if (error instanceof GavelException || failure.get() == null) {
      return error;
    }
    GavelException outcome = failure.get().get();
    outcome.addSuppressed(error);
    return outcome;
  }

  /** Keeps an error for the failure report, unless the client has cancelled the statement. */
  void recordError(Branch branch, Throwable error) {
    if (failure.get() == null && state != State.ENDED && !deadline.hasPassed()) {
      errors.add(branch.slot.resource(), error);
    }
  }

  /** Records the first cause, and frees the rows without waiting for the program. */
  void fail(Supplier<GavelException> cause) {
    if (failure.compareAndSet(null, cause)) {
      gate.leave(poolUser);
      if (part != null) {
        part.recordError(cause.get());
      }
      branches.forEach(branch -> background.run(branch::rollBack));
    }
  }

  void failAt(String resource, Throwable error) {
    if (deadline.hasPassed()) {
      failByTimeout();
    }
    fail(() -> Outcomes.failedAt(id(), resource, error));
  }

  private void handleTimeout() {
    timer = background.after(ABANDON_DELAY, () -> {
      lifecycle.lock();
      try {
        if (isOpen()) {
          branches.forEach(Branch::reclaim);
        }
      } finally {
        lifecycle.unlock();
      }
    });
    failByTimeout();
  }

  private void failByTimeout() {
    fail(() -> Outcomes.aborted(id(), "its timeout of " + options.timeout().toMillis()
        + " ms is over: shorten the work, or raise the timeout", Outcomes.EXPIRED, "57014"));
  }

  /**
   * Returns null if the coordinator does not know the transaction.
   *
   * @param isEnding means that the branch is being prepared
   */
  Background.Task watchForDeadlock(String resource, boolean isEnding) {
    return id().isEmpty() ? null : background.after(DEADLOCK_DELAY, () -> {
      branches.forEach(branch -> background.run(branch::tag));
      Consumer<GavelException> onOutage = e -> failAt(resource, e);
      if (enlistment.awaitDeadlock(resource, isEnding, this::lockSessions, onOutage)) {
        fail(() -> Outcomes.aborted(
            id(), "it was in a deadlock over databases, and waited at " + resource, "", "40P01"));
      }
    });
  }

  private List<?> lockSessions() {
    return branches.stream().map(Branch::lockSession).filter(Objects::nonNull).toList();
  }

  GavelException strayEnd(String resource, String verb) {
    return Outcomes.aborted(id(), "the program sent " + verb + " at " + resource
        + ", but only the end of the block may do that; if a second transaction manager sent it, "
        + "use gavel's manager instead", "ROLLED_BACK_BY_CLIENT", "2D000");
  }

  /** Handles commit on a joined connection. Libraries call it when the outcome is known, too. */
  void refuseCommit(String resource) throws GavelException {
    if (state != State.COMMITTED) {
      checkOpen();
      fail(() -> strayEnd(resource, "COMMIT"));
      checkNotFailed();
    }
  }

  /** Handles rollback on a joined connection. */
  void rollBackEarly(String resource) throws GavelException {
    if (state == State.OPEN) {
      fail(() -> strayEnd(resource, "ROLLBACK"));
    } else if (state != State.ENDED) {
      throw newEndedError();
    }
  }
}
