package io.github.gaveltx;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * A branch at PostgreSQL. docs/internals/clients.md specifies its SQL.
 *
 * <p>The opening of a pooled connection is deferred, so it can travel with the {@link
 * FirstStatement}. Any other call that may reach the server sends the opening first.
 *
 * <p>With plain commit, a read-only transaction omits the guard's cursor while each text is a
 * single query. Any other text declares the cursor first. That includes SAVEPOINT, so no rollback
 * to a savepoint can drop the cursor. A branch that can write always has the cursor, because the
 * program may have kept the driver's connection from an earlier use.
 *
 * <p>While the timeout is deferred, the opening omits the marker and the time limits. Only the
 * cursor identifies the server's transaction then, so the late marker requires the cursor. A reader
 * without the cursor sends no opening at all.
 *
 * <p>A branch that opened before its transaction had an id lacks the tag for deadlock detection.
 * The tag only matters while the transaction waits. It is therefore sent before the branch's next
 * statement, or when another branch has waited for a while.
 */
final class PostgresBranch extends Branch {
  /** A rollback to a savepoint undoes a tag or a marker that came after the savepoint. */
  private static final Pattern MAY_UNDO = Pattern.compile("ROLLBACK", Pattern.CASE_INSENSITIVE);
  /** pgjdbc reports an unset parameter with this state, before it sends anything. */
  private static final String INVALID_PARAMETER = "22023";
  /** PREPARE uses this state for all work that it rejects, so the advice lists every cure. */
  private static final String NOT_SUPPORTED = "0A000";
  private static final String PREPARE_CURES = ". For NOTIFY at a prepared database, use gavel's "
      + "outbox: call pg_notify after SET LOCAL search_path = public, gavel, pg_catalog. Run "
      + "LISTEN on a separate connection. Close a cursor WITH HOLD before the commit. Temporary "
      + "tables, exported snapshots and postgres_fdw also work in a transaction at one database, "
      + "with plain commit";
  /** The function is missing, or the role may not use its schema. */
  private static final List<String> MARK_UNAVAILABLE = List.of("42883", "42501");

  final Session session;
  /** It is null unless this branch decides its transaction. */
  volatile PostgresDelegate delegate;
  /** Why a branch with shouldDelegate must be prepared. It is null for other branches. */
  volatile String prepareCause;

  /** Identifies the server's transaction. It stays when the branch gets another slot. */
  private final String marker;
  private final PostgresHelpers helperState;

  /** It is null if the branch has opened with its first statement, or on an imported snapshot. */
  private Opening opening;
  /** The error that has put the server's transaction into its failed state. */
  private SQLException firstError;
  private boolean openedWithoutId;
  private boolean openedWithoutMarker;
  private boolean hasTag;
  private volatile boolean lacksMarker;
  private boolean hasSetReadOnly;
  private volatile boolean lacksGuard;
  /** It is null until the commit has asked the server whether the branch has only read. */
  private Boolean isSealed;

  PostgresBranch(Gavel gavel, Transaction transaction, Slot slot, Object source, Session session)
      throws SQLException {
    super(transaction, gavel.background, slot, source, session.wrapped);
    this.session = session;
    this.marker = slot.name();
    SettingStatements server = new SettingStatements(session, transaction.deadline, sent -> {
      if (opening != null) {
        opening.noteSettings(sent);
      }
    });
    this.helperState = new PostgresHelpers(this, server);
    this.lacksGuard = gavel.plainCommit && !gavel.testMode && transaction.options.readOnly()
        && transaction.id().isEmpty();
    // A second guard would fail, and take the transaction of the first one along.
    String other = session.isIdle() ? null : session.query(BranchSql.READ_MARKER).get(0);
    if (other != null && !other.isEmpty()) {
      throw new RefusedException("the connection for " + slot.resource()
          + " has joined already: use one connection for each resource and transaction");
    }
    // The query is counted, because work before the join may have taken a lock.
    if (hasBarrier() && !session.isIdle()
        && !count(() -> session.query("SHOW transaction_isolation")).get(0).startsWith("read ")) {
      throw new RefusedException(Barrier.OTHER_LEVEL);
    }
  }

  @Override
  boolean isIdle() {
    return session.isIdle();
  }

  @Override
  void start() throws SQLException {
    connection.setAutoCommit(false);
    // Any other DataSource may have given the program a second way to the connection.
    lacksGuard = lacksGuard && pool != null && pool.size() > 0 && wrapped.isOnlyHikari()
        && session.canCombine() && transaction.locks.isEmpty()
        && transaction.globalLevel() == GlobalLevel.NONE;
    if (lacksGuard && !transaction.deadline.isStarted() && !connection.isReadOnly()) {
      hasSetReadOnly = true;
      connection.setReadOnly(true);
    }
    if (!transaction.locks.isEmpty()) {
      raiseFences();
    }
    if (transaction.snapshots.areImported()) {
      if (!session.isIdle()) {
        throw new RefusedException("an open transaction cannot import a snapshot: "
            + "join the connection before its first statement");
      }
      if (source != connection) {
        state = State.DEFERRED; // The join opens the branch once it has all of its connections.
        return;
      }
    }
    // If Options has a level above READ COMMITTED, a program may rely on join to take the snapshot.
    if (source != connection && transaction.locks.isEmpty() && session.canCombine()
        && transaction.isolation().compareTo(Options.Isolation.READ_COMMITTED) <= 0) {
      state = State.DEFERRED;
    } else {
      open();
    }
  }

  @Override
  void restoreSettings() throws SQLException {
    if (hasSetReadOnly) {
      connection.setReadOnly(false);
    }
    super.restoreSettings();
  }

  private void raiseFences() throws SQLException {
    if (!session.isIdle()) {
      throw new RefusedException("under a lock, join the connection before its first statement");
    }
    if (slot.readOnly()) {
      boolean isStandby = session.query(BranchSql.IS_STANDBY).get(0).equals("true");
      connection.rollback();
      if (isStandby) {
        return;
      }
    }
    session.queryDurably(Sql.raiseFences(transaction.locks, transaction.deadline.left()));
  }

  @Override
  void open() throws SQLException {
    if (!needsOpening()) {
      noteBeginOfDriver();
      return;
    }
    boolean wasOpen = !session.isIdle();
    if (transaction.snapshots.areImported()) {
      importSnapshot(transaction.snapshots.fetch(slot));
      sendGuard(List.of(), false);
    } else {
      opening = new Opening(slot.resource(), session, first -> sendGuard(first, wasOpen),
          this::failBy, source == connection, hasBarrier());
      opening.begin();
    }
    if (session.isIdle()) {
      throw new RefusedException("the connection for " + slot.resource() + " commits each "
          + "statement alone: use a wrapper that passes setAutoCommit(false) on");
    }
    state = State.OPEN;
  }

  private boolean needsOpening() {
    return !lacksGuard || transaction.deadline.isStarted() || !listModes(List.of()).isEmpty();
  }

  /** A branch without an opening stays deferred until a call of the program reaches the server. */
  private void noteBeginOfDriver() {
    if (isDeferred() && !session.isIdle()) {
      state = State.OPEN;
      openedWithoutMarker = true;
      lacksMarker = true;
    }
  }

  private void importSnapshot(Json snapshot) throws SQLException {
    try {
      session.queryDurably(Sql.importSnapshot(listModes(List.of()), snapshot));
    } catch (SQLException e) {
      if (NOT_SUPPORTED.equals(e.getSQLState())
          || StandardSql.SNAPSHOT_TAKEN.equals(e.getSQLState())) {
        throw e; // A retry cures neither a wrong database nor the driver's autosave.
      }
      throw new SQLException("the snapshot has expired, or belongs to another server: connect to "
          + "the primary, and call joinAll first (" + e.getMessage() + ")", "40001", e);
    }
  }

  private String sendGuard(List<String> first, boolean wasOpen) throws SQLException {
    List<String> checks = new ArrayList<>();
    if (!slot.readOnly() && (wasOpen || !first.isEmpty())) {
      checks.add(Sql.refuseEarlyNumber(wasOpen));
    }
    // The guard comes first, because its time limit and tag must cover a wait for a fence.
    Bound guard = newOpening(checks, true);
    String level = session.queryAfter(listModes(first), first, guard).get(0);
    for (Lock lock : transaction.locks) {
      session.query(Sql.withLock(BranchSql.CHECK_FENCE, lock));
    }
    return level;
  }

  private List<String> listModes(List<String> first) {
    boolean isReadOnlyAlready =
        lacksGuard && !transaction.deadline.isStarted() && session.beginsReadOnly();
    return StandardSql.modes(transaction.isolation(), first, slot.readOnly() && !isReadOnlyAlready);
  }

  /** With returnsLevel, the last row of the result starts with the isolation level. */
  private Bound newOpening(List<String> first, boolean returnsLevel) {
    String id = transaction.id();
    openedWithoutId = id.isEmpty();
    hasTag = !openedWithoutId;
    openedWithoutMarker = !transaction.deadline.isStarted();
    lacksMarker = openedWithoutMarker;
    List<String> texts = new ArrayList<>(first);
    if (!lacksGuard) {
      texts.add(BranchSql.DECLARE_GUARD);
    }
    if (!lacksMarker) {
      return Sql.open(id, marker, transaction.deadline.left()).after(texts);
    }
    if (returnsLevel) { // Unlike SHOW, a query takes the snapshot.
      texts.add("SELECT pg_catalog.current_setting('transaction_isolation')");
    }
    return new Bound(String.join(";", texts), List.of());
  }

  @Override
  void applyTimeout() throws SQLException {
    if (lacksMarker) {
      runExclusively(false, () -> {
        sendLateMarker();
        return null;
      });
    }
  }

  /** Sends the marker, the time limits and the tag, once the timeout has started. */
  private void sendLateMarker() throws SQLException {
    if (!lacksMarker || !transaction.deadline.isStarted() || state != State.OPEN
        || session.isIdle() || session.hasFailed() || session.isCopying()) {
      return;
    }
    String id = transaction.id();
    try {
      session.queryAfter(lacksGuard ? List.of() : List.of(Sql.CHECK_GUARD), List.of(),
          Sql.open(id, marker, transaction.deadline.left()));
    } catch (SQLException e) {
      throw failBy(explainCheck(e));
    }
    lacksMarker = false;
    hasTag = !id.isEmpty();
  }

  @Override
  boolean lacksGuard() {
    return lacksGuard;
  }

  @Override
  void addGuard() throws SQLException {
    // A failed transaction has no savepoint yet. Its replacement would lack the marker.
    if (lacksGuard && state == State.OPEN && !session.hasFailed() && !session.isIdle()) {
      try {
        session.query(BranchSql.DECLARE_GUARD);
      } catch (SQLException e) {
        throw failBy(e);
      }
    }
    lacksGuard = false;
  }

  @Override
  boolean hasPrefix() {
    return !session.isObserved && (isDeferred() ? needsOpening() : opening == null && needsTag());
  }

  @Override
  Object runFirst(FirstStatement statement, String method, Call<Object> alone) throws SQLException {
    if (!isDeferred()) {
      return runWithTag(statement, method, alone);
    }
    if (!session.isIdle()) {
      return alone.run();
    }
    try {
      return statement.run(connection, newOpening(listModes(List.of()), false), method);
    } catch (SQLException e) {
      if (!session.isIdle()) {
        // If the opening has failed, no savepoint exists, so the transaction can only roll back.
        firstError = session.hasFailed() ? e : null;
        throw e;
      }
      if (!INVALID_PARAMETER.equals(e.getSQLState())) {
        throw failBy(e);
      }
    } finally {
      if (!session.isIdle()) {
        state = State.OPEN;
      }
    }
    return alone.run(); // This error has the program's number of the parameter.
  }

  private Object runWithTag(FirstStatement statement, String method, Call<Object> alone)
      throws SQLException {
    Bound tag = Sql.bindTag(transaction.id());
    try {
      Object result = observeCall(() -> statement.run(connection, tag, method));
      hasTag = true;
      return result;
    } catch (SQLException e) {
      if (!INVALID_PARAMETER.equals(e.getSQLState()) || session.isRefusal(e)) {
        throw e;
      }
      return alone.run();
    }
  }

  private boolean needsTag() {
    return !hasTag && !transaction.id().isEmpty() && !session.isIdle() && !session.hasFailed();
  }

  @Override
  <T> T runStatement(List<String> texts, Call<T> call) throws SQLException {
    if (isDeferred()) {
      return observeCall(call);
    }
    lacksGuard &= !session.isIdle(); // After a hidden end, the marker must be checked.
    sendTag();
    boolean hasLateState = openedWithoutId && hasTag || openedWithoutMarker && !lacksMarker;
    if (hasLateState && texts.stream().anyMatch(MAY_UNDO.asPredicate())) {
      hasTag = false;
      lacksMarker = openedWithoutMarker;
    }
    T result = opening == null ? observeCall(call) : opening.run(texts, () -> observeCall(call));
    sendLateMarker();
    return result;
  }

  @Override
  boolean switchesSettings() {
    return helperState.switchesSettings();
  }

  @Override
  Effects findEffects(Sender.Texts call) throws SQLException {
    return helperState.findEffects(call);
  }

  @Override
  Wrapper planCall(Sender.Texts call, Effects effects) {
    return helperState.plan(call, effects);
  }

  @Override
  void noteLoan(Helper loan) {
    helperState.noteLoan(loan);
  }

  @Override
  void endHelper(Helper helper, Helper.End end) throws SQLException {
    helperState.end(helper, end);
  }

  @Override
  void copySettings(Helper loan, Connection sample) throws SQLException {
    helperState.copySettings(loan, sample);
  }

  @Override
  void removeReadingFunctions(Set<String> names) throws SQLException {
    sendIfUsable(() -> names.retainAll(session.queryAndUndo(List.of(Sql.findVolatile(names)))
        .stream().map(row -> row.get(0)).toList()));
  }

  /** A failed transaction runs only ROLLBACK TO, and an ended one must not begin again. */
  void sendIfUsable(Step step) throws SQLException {
    if (!session.hasFailed() && (isDeferred() || !session.isIdle()) && !session.isCopying()) {
      try {
        step.run();
      } catch (SQLException e) {
        throw failBy(e);
      } finally {
        noteBeginOfDriver();
      }
    }
  }

  @Override
  void sendTag() throws SQLException {
    if (needsTag()) {
      try {
        session.query(Sql.bindTag(transaction.id()));
      } catch (SQLException e) {
        throw failBy(e);
      }
      hasTag = true;
    }
  }

  private <T> T observeCall(Call<T> call) throws SQLException {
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
      noteBeginOfDriver();
      if (session.isIdle() && !isDeferred()) {
        endedByStatement(error);
      }
    }
  }

  /** JDBC shows no command tags, so only the guard's error proves that nothing was committed. */
  private void endedByStatement(SQLException error) {
    state = State.ENDED;
    unproven = error == null || !BranchSql.STATE_STRAY_COMMIT.equals(error.getSQLState());
    transaction.fail(
        () -> unproven ? heuristic() : transaction.strayEnd(slot.resource(), "COMMIT"));
  }

  @Override
  boolean sealIfReader() throws SQLException {
    finishWork();
    return slot.readOnly() || trySeal();
  }

  private boolean trySeal() throws SQLException {
    if (isSealed == null) {
      isSealed = !hasWritten && (slot.shouldDelegate() || !session.canWriteElsewhere())
          && !session.query(Sql.sealReader(marker, session.canWriteElsewhere())).isEmpty();
    }
    return isSealed;
  }

  private void finishWork() throws SQLException {
    checkCanCommit();
    helperState.useLatestSettings();
    sendLateMarker();
  }

  @Override
  Map<String, ?> vote() throws SQLException {
    finishWork();
    if (slot.readOnly()) {
      checkReadOnly();
      return null;
    }
    if (delegate != null && checkDelegate()) {
      return Map.of();
    }
    if (!transaction.preparesReaders() && trySeal()) {
      return null;
    }
    // In a replaced transaction, the error of the mark would hide the error of CHECK.
    if (transaction.snapshots.needsMarks() && !isSameTransaction()) {
      throw endUnproven();
    }
    state = State.ENDED;
    List<String> tag = hasTag ? List.of() : List.of(Sql.tag(transaction.id()));
    try {
      List<List<String>> rows = transaction.snapshots.needsMarks()
          ? prepareWithMark()
          : session.plans().prepareBranch(session, tag, slot, marker);
      return Sql.evidence(rows.get(rows.size() - 2), rows.get(rows.size() - 1).get(0));
    } catch (SQLException e) {
      adviseOnPrepare(e);
      // CLOSE_GUARD runs after CHECK, so its error proves that the branch was still open.
      throw Session.isFromClose(e) ? e : explainCheck(e);
    }
  }

  /** Reports whether the branch stays the delegate. */
  private boolean checkDelegate() throws SQLException {
    state = State.ENDED;
    try {
      if (delegate.check(marker, hasTag)) {
        return true;
      }
    } catch (SQLException e) {
      throw explainCheck(e);
    }
    delegate = null;
    prepareCause = "it is read-only, and cannot store the marker";
    return false;
  }

  /** Throws an error with the cure if the server has refused the PREPARE itself. */
  private void adviseOnPrepare(SQLException error) throws SQLException {
    String sqlState = Session.isFromFunction(error) ? "" : error.getSQLState();
    String cause = prepareCause == null ? null : slot.resource()
        + " is the delegate, but this transaction must prepare it, because " + prepareCause;
    if (BranchSql.STATE_NO_SLOTS.equals(sqlState)) {
      throw new SQLException(
          (cause == null ? "" : cause + ": ") + BranchSql.NO_SLOTS_ADVICE, sqlState, error);
    }
    if (NOT_SUPPORTED.equals(sqlState)) {
      throw new SQLException(error.getMessage() + ". "
          + (cause == null ? BranchSql.DELEGATE_ADVICE : cause) + PREPARE_CURES, sqlState, error);
    }
  }

  private List<List<String>> prepareWithMark() throws SQLException {
    List<String> texts = new ArrayList<>(List.of(BranchSql.RUN_TRIGGERS, BranchSql.INSERT_MARK));
    texts.addAll(Sql.prepare(slot, marker));
    try {
      List<List<String>> rows = session.queryDurably(texts);
      mark = rows.get(0).get(0);
      return rows;
    } catch (SQLException e) {
      if (MARK_UNAVAILABLE.contains(String.valueOf(e.getSQLState()))
          && !Session.isFromFunction(e)) {
        throw new SQLException(e.getMessage() + ". A serializable branch calls gavel.insert_mark: "
            + "run gavel init with --application for the branch's role", e.getSQLState(), e);
      }
      throw e;
    }
  }

  private void checkCanCommit() throws SQLException {
    if (session.hasFailed() && firstError != null) {
      throw firstError;
    }
    if (connection.isClosed()) {
      throw new SQLException("the connection was closed before the commit", "08003");
    }
    if (opening != null) {
      opening.checkUnseenLock();
    }
    if (session.isIdle()) {
      throw endUnproven();
    }
  }

  private void checkReadOnly() throws SQLException {
    if (!isSameTransaction()) {
      throw endUnproven();
    }
    // The branch may have opened before the coordinator said that the resource is read-only.
    if (!marker.equals(slot.name()) && !session.query(BranchSql.READ_XID).get(0).isEmpty()) {
      throw new SQLException("the resource is read-only, but the branch has written", "25006");
    }
  }

  private boolean isSameTransaction() throws SQLException {
    if (session.isIdle() || lacksGuard) {
      return !session.isIdle();
    }
    return lacksMarker
        ? !session.query(Sql.FIND_GUARD).isEmpty()
        : marker.equals(session.query(BranchSql.READ_MARKER).get(0));
  }

  /** The program has bypassed the guard, and ended the server's transaction. */
  private HeuristicException endUnproven() {
    state = State.ENDED;
    unproven = true;
    return heuristic();
  }

  /** Translates the errors with which the server reports a failed check. */
  SQLException explainCheck(SQLException error) {
    return switch (Session.isFromFunction(error) ? "" : String.valueOf(error.getSQLState())) {
      case BranchSql.STATE_ENDED -> endUnproven();
      case BranchSql.STATE_NO_FINISHER -> new SQLException("the coordinator's role "
          + slot.finisher() + " could not finish the branch: make it a member of the role that "
          + "owns the branch", "42501", error);
      case BranchSql.STATE_WRONG_DATABASE -> new SQLException("the connection leads to another "
          + "database than the one that is registered (" + Sql.registered(slot)
          + "): correct its address", error.getSQLState(), error);
      default -> error;
    };
  }

  @Override
  void sendCommit() throws SQLException {
    if (delegate != null) {
      delegate.sendCommit();
      return;
    }
    checkCanCommit();
    helperState.useLatestSettings();
    state = State.ENDED;
    try {
      String guarded = transaction.deadline.isStarted() ? Sql.TIMED_COMMIT : Sql.COMMIT;
      session.commit(new Bound(lacksGuard ? "COMMIT" : guarded, List.of()));
    } catch (SQLException | RuntimeException | Error e) {
      if (e instanceof SQLException refusal && session.isRefusal(refusal)) {
        throw explainCheck(refusal);
      }
      throw InDoubtException.ofPlainCommit(slot.resource() + " did not confirm COMMIT: " + e)
          .causedBy(e);
    }
  }

  @Override
  void sendRollback() throws SQLException {
    // In a failed transaction nothing can be asked.
    if (state == State.OPEN && !session.hasFailed()) {
      unproven = !isSameTransaction();
    }
    if (!session.isIdle()) {
      connection.rollback();
    }
  }

  @Override
  void publish(Message message) throws SQLException {
    transaction.checkOpen();
    transaction.startTimeout();
    applyTimeout();
    Connection driver = Guard.wrap(this, wrapped.findDriver());
    try (PreparedStatement insert = driver.prepareStatement(Sql.PUBLISH)) {
      insert.setString(1, message.topic());
      insert.setString(2, message.key());
      insert.setBytes(3, message.payload());
      insert.setString(4, Json.write(message.headers()));
      insert.executeUpdate();
    }
  }

  @Override
  void sendCancel() throws SQLException {
    session.cancel();
  }
}
