package io.github.gaveltx;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The coordinator's side of one transaction. It begins with the first resource. The transaction
 * serializes the calls, except for {@link #id}, {@link #awaitDeadlock}, {@link #awaitCommits} and
 * the calls of a {@link PoolWait}.
 */
final class Enlistment {
  /** How long the coordinator may keep its answer back until all databases have committed. */
  private static final Duration APPLY = Duration.ofSeconds(5);
  /** One attempt of a call. The coordinator waits up to 10 s for slots. */
  static final Duration ATTEMPT = Duration.ofSeconds(12);
  /** How long a rollback keeps the program. The coordinator rolls back at the timeout anyway. */
  private static final Duration ROLLBACK = Duration.ofSeconds(5);
  private static final Duration MAX_LEASE = Duration.ofSeconds(30);
  /** It has passed, so a call is not retried. */
  private static final Deadline ONCE = Deadline.after(Duration.ZERO);

  final RemoteVotes remoteVotes = new RemoteVotes();
  final AttachedBranches attached;

  private final Gavel gavel;
  /** It is null unless another service has begun the transaction, and decides it. */
  private final Part part;
  private final DatabaseErrors errors;
  private final Deadline deadline;
  private final Duration timeout;
  /** It is null for a transaction without a key. */
  private final ExtendedOptions.IdempotencyKey idempotencyKey;
  private final boolean readOnly;
  private final boolean isIsolated;
  private final Map<String, Slot> slots = new LinkedHashMap<>();
  /** A prefetched transaction may have slots for other resources too. */
  private final Set<String> requested = new LinkedHashSet<>();
  /** The evidence of each prepared branch, by its resource. */
  private final Map<String, Map<String, ?>> prepared = new LinkedHashMap<>();
  private final Map<String, String> marks = new LinkedHashMap<>();
  private volatile String id;
  private boolean mustAsk;
  private boolean hasWork;
  /** It is set if the commit should ask for the next transaction. */
  private Coordinators.Epoch prefetchEpoch;
  /** It is set while a lone branch uses a name of the coordinator. The id is "" meanwhile. */
  private Reservations.Reservation reservation;
  /** The number of the delegate's branch. It is "" until the grant is requested. */
  private String delegate = "";
  /** It is null until the delegate has ended. */
  private BranchVote delegateVote;
  /** The coordinator's answer to the votes of a rollback, or null. */
  private GavelException rollbackOutcome;

  Enlistment(
      Gavel gavel, ExtendedOptions options, Deadline deadline, Part part, DatabaseErrors errors) {
    this.part = part;
    this.errors = errors;
    this.id = part == null ? "" : part.id;
    this.isIsolated = gavel.isIsolated(options);
    this.gavel = gavel;
    this.attached = new AttachedBranches(gavel.background);
    this.deadline = deadline;
    this.timeout = options.base().timeout();
    this.idempotencyKey = options.idempotencyKey;
    this.readOnly = options.base().readOnly();
  }

  String id() {
    return id;
  }

  /** Reports whether another service has begun the transaction. */
  boolean isPart() {
    return part != null;
  }

  Slot slot(String resource) throws GavelException {
    requested.add(resource);
    if (!slots.containsKey(resource)) {
      enlist(List.of(resource), false);
    }
    return slots.get(resource);
  }

  /**
   * Enlists the named resources, and claims the idempotency key. The program may never use a named
   * database that has an outage, so each resource is then enlisted at its first use instead.
   *
   * @throws CommittedException if the key has already committed
   */
  void begin(List<String> named) throws GavelException {
    boolean hasOutage = !named.isEmpty() && !enlist(named, true);
    if (hasOutage || idempotencyKey != null) {
      prefetchEpoch = null;
      ensureId();
    }
  }

  /** Returns false if the resources are optional, and one of them has an outage. */
  private boolean enlist(List<String> resources, boolean isOptional) throws GavelException {
    if (readOnly && !isIsolated) {
      resources.forEach(resource -> slots.put(resource, Slot.local(resource, true)));
      return true;
    }
    Json answer = id.isEmpty()
        ? beginTransaction(resources, isOptional)
        : sendEnlist(resources, false, isOptional);
    if (answer == null) {
      return false;
    }
    recordBranches(resources, answer);
    return true;
  }

  private void recordBranches(List<String> resources, Json answer) {
    requested.addAll(resources);
    if (id.isEmpty()) {
      id = answer.text("transactionId");
    }
    answer.list("branches").stream().map(branch -> Slot.of(branch, readOnly))
        .forEach(s -> slots.put(s.resource(), noteGrant(s)));
    mustAsk |= answer.flag("ask");
  }

  /** Returns the slot of a branch that may stay alone. It is local without a coordinator. */
  Slot reserve(String resource) throws GavelException {
    reservation =
        gavel.reservations.reserve(new Prefetcher.Key(List.of(resource), timeout), deadline);
    return reservation == null ? Slot.local(resource, false) : noteGrant(reservation.slot());
  }

  /** Ends the fallback to XA of a resource that can be a delegate again, and returns the slot. */
  private Slot noteGrant(Slot slot) {
    if (slot.mayDelegate()) {
      gavel.withoutGrant.remove(slot.resource());
    }
    return slot;
  }

  /** Begins a transaction that may hold rows already. A stopping coordinator still admits it. */
  void enlistAfterWork(List<String> resources) throws GavelException {
    hasWork = true;
    if (reservation == null) {
      enlist(resources, false);
      return;
    }
    recordBranches(reservation.key().resources(), reservation.begun());
    prefetchEpoch = reservation.prefetchEpoch();
    reservation = null;
  }

  private Json beginTransaction(List<String> resources, boolean isOptional) throws GavelException {
    if (idempotencyKey != null) { // A prefetched transaction has no key.
      return sendBegin(resources, isOptional);
    }
    Prefetcher.Key key = new Prefetcher.Key(resources, timeout);
    Coordinators.Epoch epoch = gavel.coordinators.epoch();
    Prefetcher.Entry prefetched = gavel.prefetcher.take(key, epoch);
    if (gavel.prefetcher.recordBegin(key) || prefetched != null) {
      prefetchEpoch = epoch;
    }
    return prefetched != null ? prefetched.response() : sendBegin(resources, isOptional);
  }

  private void ensureId() throws GavelException {
    if (id.isEmpty()) {
      id = sendBegin(List.of(), false).text("transactionId");
    }
  }

  private Json sendBegin(List<String> resources, boolean isOptional) throws GavelException {
    Map<String, Object> request =
        new LinkedHashMap<>(Map.of("resources", resources, "timeout", deadline.left()));
    if (idempotencyKey != null) {
      request.put("idempotencyKey", idempotencyKey.key());
      request.put("body", idempotencyKey.base64Body());
    }
    Rpc rpc = resources.isEmpty() ? Rpc.BEGIN_EMPTY : Rpc.BEGIN;
    Json answer = sendRequest(rpc, request, isOptional);
    if (answer == null || !answer.has("existing")) {
      return answer;
    }
    id = answer.text("transactionId");
    Json existing = answer.get("existing");
    awaitApplied(existing.text("outcome").equals("OUTCOME_COMMITTED")
        ? existing
        : awaitOutcome(gavel.coordinators, id, Deadline.after(gavel.patience)));
    throw new CommittedException(id);
  }

  /** Waits until the servers can hold prepared branches, if the coordinator wants to be asked. */
  void awaitRoom(List<String> resources) throws GavelException {
    if (mustAsk && !resources.isEmpty()) {
      sendEnlist(resources, true, false);
    }
  }

  private Map<String, ?> enlistRequest(List<String> resources, boolean isPreparing) {
    Map<String, Object> request =
        new LinkedHashMap<>(Map.of("transactionId", id, "resources", resources));
    if (isPreparing) {
      request.put("preparing", true);
    }
    if (part != null) {
      request.put("part", part.name);
    }
    return request;
  }

  private Json sendEnlist(List<String> resources, boolean isPreparing, boolean isOptional)
      throws GavelException {
    try {
      return sendRequest(Rpc.ENLIST, enlistRequest(resources, isPreparing), isOptional);
    } catch (GavelException e) {
      recordRefusal(e);
      throw e;
    }
  }

  /** Lets the votes of a called service show that its caller can retry. */
  void recordRefusal(GavelException e) {
    if (part != null && e.isRetryable()) {
      part.transientRefusal = e;
    }
  }

  /** Reports whether a caller or a called service may hold rows. */
  boolean hasRemoteWork() {
    return remoteVotes.hasCalls() || part != null;
  }

  /** Repeats an enlistment, which changes nothing. Returns the refusal of an outage, or null. */
  GavelException findOutage(String resource) {
    try {
      gavel.coordinators.notifyOwner(
          Rpc.ENLIST, enlistRequest(List.of(resource), false), Deadline.after(ATTEMPT));
      return null;
    } catch (CallFailure failure) {
      Background.LOG.log(System.Logger.Level.DEBUG, "a check of " + resource + " failed", failure);
      return failure.isOutage() ? Outcomes.of(failure) : null;
    }
  }

  /** Gets an id. With global isolation, the coordinator then rejects services without barriers. */
  void announceCall() throws GavelException {
    ensureId();
    if (isIsolated && !remoteVotes.hasCalls()) {
      sendRequest(Rpc.AWAIT_COMMITS, Map.of("transactionId", id, "calls", true), false);
    }
  }

  private Json sendRequest(Rpc rpc, Map<String, ?> request, boolean isOptional)
      throws GavelException {
    boolean mayHoldRows = hasWork || !slots.isEmpty() || hasRemoteWork();
    String headers = mayHoldRows ? Coordinators.HAS_WORK : "";
    Duration total = withinTimeout(gavel.connectTimeout);
    Duration attempt = id.isEmpty() ? gavel.coordinators.limitAttempt(ATTEMPT, total) : ATTEMPT;
    try {
      return gavel.coordinators.request(rpc, headers, () -> request,
          withinTimeout(attempt), Deadline.after(total), isOptional);
    } catch (AbortedException e) {
      throw !id.isEmpty() && e.reason().equals("ROLLED_BACK")
          ? new TransactionAbortedException(
              e.getMessage(), id, e.reason(), e.getSQLState(), canRetry())
          : e;
    }
  }

  /** Reports whether the rollback's cause is transient. The refusal ROLLED_BACK has no cause. */
  private boolean canRetry() {
    try {
      awaitOutcome(gavel.coordinators, id, Deadline.after(withinTimeout(gavel.connectTimeout)));
      return false;
    } catch (GavelException outcome) {
      return outcome.isRetryable();
    }
  }

  private Duration withinTimeout(Duration limit) {
    Duration left = deadline.left();
    return left.compareTo(limit) < 0 ? left : limit;
  }

  /** Passes the barrier of a branch. */
  void awaitCommits(Slot slot) throws CallFailure {
    awaitDatabases(Rpc.AWAIT_COMMITS, Map.of("transactionId", id, "branch", slot.number()));
  }

  Json openSnapshots(List<String> resources, String level) throws CallFailure {
    return awaitDatabases(Rpc.OPEN_SNAPSHOTS,
        Map.of("resources", resources, "level", level, "timeout", withinTimeout(MAX_LEASE)));
  }

  /** An interrupt refuses the call, and stays set. */
  private Json awaitDatabases(Rpc rpc, Map<String, ?> request) throws CallFailure {
    try {
      return gavel.coordinators.ask(rpc, () -> request,
          withinTimeout(ATTEMPT), Deadline.after(withinTimeout(gavel.connectTimeout)));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new CallFailure("the thread was interrupted", "failed_precondition", e);
    }
  }

  /**
   * Blocks until an interrupt, and reports whether the transaction is a deadlock's victim.
   *
   * @param isEnding means that the branch is being prepared
   * @param onOutage is called instead if the database has stopped responding
   */
  boolean awaitDeadlock(String resource, boolean isEnding, Supplier<List<?>> sessions,
      Consumer<GavelException> onOutage) {
    Supplier<Map<String, ?>> request = () -> Map.of("wait", Map.of("transactionId", id,
        "resource", resource, "ending", isEnding, "sessions", sessions.get()));
    try {
      for (Backoff backoff = new Backoff(); !id.isEmpty() && !deadline.hasPassed(); ) {
        try {
          gavel.coordinators.ask(
              Rpc.AWAIT_DEADLOCK, () -> Coordinators.HAS_WORK, request, deadline.left(), deadline);
          return true;
        } catch (CallFailure e) {
          if (e.isOutage()) {
            onOutage.accept(Outcomes.of(e));
            return false;
          }
          backoff.pause(); // Without an answer, the timeout ends a deadlock.
        }
      }
    } catch (InterruptedException statementEnded) {
      Thread.currentThread().interrupt();
    }
    return false;
  }

  /** The mark is null unless the branch needs validation. */
  void notePrepared(String resource, Map<String, ?> evidence, String mark) {
    marks.put(resource, mark);
    prepared.put(resource, evidence);
  }

  /** Returns the votes of this part, and of the services that it has called. */
  List<BranchVote> listVotes() {
    List<BranchVote> votes = new ArrayList<>(remoteVotes.list());
    for (Slot slot : slots.values()) {
      if (!slot.number().isEmpty()) {
        boolean isPrepared = prepared.containsKey(slot.resource());
        votes.add(new BranchVote(Integer.parseInt(slot.number()),
            isPrepared ? BranchVote.Kind.YES : BranchVote.Kind.READ_ONLY,
            prepared.getOrDefault(slot.resource(), Map.of()), "", ""));
      }
    }
    return votes;
  }

  private Map<String, ?> commitRequest(boolean withIdle) {
    List<Map<String, ?>> votes = new ArrayList<>();
    for (Slot slot : slots.values()) {
      Map<String, ?> evidence = prepared.get(slot.resource());
      if (evidence != null) {
        Map<String, Object> vote = new LinkedHashMap<>(Map.of("branch", slot.number(),
            "vote", "VOTE_YES", "evidence", evidence, "working", timeout.minus(deadline.left())));
        if (withIdle && marks.get(slot.resource()) != null) { // A rollback needs no validation.
          vote.put("mark", marks.get(slot.resource()));
        }
        votes.add(vote);
      } else if (withIdle && !slot.number().isEmpty() && !slot.number().equals(delegate)) {
        votes.add(Map.of("branch", slot.number(), "vote", "VOTE_READ_ONLY"));
      }
    }
    if (delegateVote != null) {
      votes.add(delegateVote.toJson());
    }
    remoteVotes.list().forEach(vote -> votes.add(vote.toJson()));
    return Map.of("transactionId", id, "votes", votes, "complete", true, "wait", APPLY);
  }

  /** Sends the votes of the other branches, and returns the grant that lets a delegate commit. */
  Json requestGrant(Slot slot) throws CallFailure {
    delegate = slot.number();
    Map<String, Object> request = new LinkedHashMap<>(
        attached.isEmpty() ? commitRequest(true) : attachedRequest(true, attached.listNumbers()));
    request.put("delegate", delegate);
    return gavel.coordinators.insist(Rpc.GRANT, "", request, withinTimeout(ATTEMPT),
        Deadline.after(withinTimeout(gavel.patience))).get("grant");
  }

  /**
   * Reports the delegate's COMMIT, and continues like {@link #commit}.
   *
   * @param evidence is null if nothing proves that the COMMIT has succeeded
   */
  List<String> reportDelegate(Map<String, ?> evidence) throws GavelException {
    delegateVote = new BranchVote(Integer.parseInt(delegate),
        evidence == null ? BranchVote.Kind.UNKNOWN : BranchVote.Kind.COMMITTED,
        evidence == null ? Map.of() : evidence, "", "");
    try {
      return commit();
    } catch (AbortedException e) {
      throw evidence == null ? e : new HeuristicException("the delegate of transaction " + id
          + " has committed, but the coordinator reports a rollback", id).causedBy(e);
    }
  }

  /** Asks until the outcome is known, and returns the resources that have yet to commit. */
  List<String> commit() throws GavelException {
    if (id.isEmpty()) {
      return List.of();
    }
    if (part != null) {
      part.sendVotes();
      awaitRelease();
      Deadline limit = Deadline.after(deadline.left().plus(gavel.patience));
      return awaitApplied(awaitOutcome(gavel.coordinators, id, limit));
    }
    Deadline end = Deadline.after(gavel.patience);
    try {
      Json committed = attached.isEmpty() ? null : commitAttached(end);
      return committed == null
          ? sendCommit(commitRequest(true), end).texts("pendingResources")
          : awaitOthers(committed, end);
    } catch (CallFailure failure) {
      if (failure.isOutcome()) {
        throw Outcomes.of(failure);
      }
      if (!failure.isFinal()) {
        throw new InDoubtException(id, failure.getMessage()).causedBy(failure.getCause());
      }
      // An earlier attempt may have committed before this one was refused.
      awaitOutcome(gavel.coordinators, id, end);
      return List.of();
    }
  }

  private Json sendCommit(Map<String, ?> request, Deadline end) throws CallFailure {
    Coordinators.Epoch epoch = prefetchEpoch;
    prefetchEpoch = null;
    return gavel.prefetcher.commit(
        request, new Prefetcher.Key(List.copyOf(requested), timeout), epoch, ATTEMPT, end);
  }

  private Map<String, ?> attachedRequest(boolean withIdle, List<String> numbers) {
    Map<String, Object> request = new LinkedHashMap<>(commitRequest(withIdle));
    request.put("attached", numbers);
    return request;
  }

  /**
   * Asks until the end while the branches stay attached. Returns the committed transaction, or null
   * after a final refusal. A plain request must then ask for the outcome.
   */
  private Json commitAttached(Deadline end) throws CallFailure {
    try {
      return attached.finish(numbers -> sendCommit(attachedRequest(true, numbers), end))
          .get("transaction");
    } catch (CallFailure failure) {
      if (!failure.isFinal()) {
        throw failure;
      }
      Background.LOG.log(System.Logger.Level.DEBUG, "no attached branch was released", failure);
      return null;
    }
  }

  /** Waits for the branches that this client has not committed, and returns those that remain. */
  private List<String> awaitOthers(Json committed, Deadline end) throws CallFailure {
    List<String> pending = attached.listPending(committed);
    try {
      return pending.isEmpty()
          ? pending
          : attached.listPending(sendCommit(commitRequest(true), end).get("transaction"));
    } catch (CallFailure failure) {
      if (failure.isOutcome()) {
        throw failure;
      }
      warnOfPending(pending, failure);
      return pending;
    }
  }

  /** Finishes the attached branches of a called service, when its caller has decided. */
  private void awaitRelease() {
    if (attached.isEmpty()) {
      return;
    }
    attached.list().forEach(gavel.poolStalls::watch);
    List<String> resources = attached.list().stream().map(b -> b.slot.resource()).toList();
    try {
      attached.finish(numbers -> askUntilDecided(Map.of(
          "transactionId", id, "part", part.name, "resources", resources, "attached", numbers)));
    } catch (CallFailure failure) {
      Background.LOG.log(System.Logger.Level.DEBUG, "no attached branch was released", failure);
    }
  }

  /** Repeats the request of a called service until it has a final outcome, or until the timeout. */
  private Json askUntilDecided(Map<String, ?> request) throws CallFailure {
    try {
      for (Backoff backoff = new Backoff(); ; backoff.pause()) {
        try {
          Json response = gavel.coordinators.ask(Rpc.AWAIT_RELEASE, () -> Coordinators.HAS_WORK,
              () -> request, deadline.left().plusSeconds(1), ONCE);
          if (isFinal(response.get("transaction").text("outcome")) || deadline.hasPassed()) {
            return response;
          }
        } catch (CallFailure failure) {
          if (failure.isFinal() || deadline.hasPassed()) {
            throw failure;
          }
          Background.LOG.log(System.Logger.Level.DEBUG, "no decision has arrived yet", failure);
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new CallFailure("the thread was interrupted", "", e);
    }
  }

  private static boolean isFinal(String outcome) {
    return outcome.matches("OUTCOME_(COMMITTED|ROLLED_BACK|FORGOTTEN|HEURISTIC.*)");
  }

  /**
   * Notifies the coordinator of a rollback.
   *
   * @param fallback is the reason, unless a database has failed
   * @throws HeuristicException if a branch has been committed
   */
  void rollBack(String fallback) throws HeuristicException {
    DatabaseFailure cause = errors.findFirst();
    String reason = cause == null ? fallback : cause.describe();
    if (id.isEmpty() || part != null) {
      abandon(reason);
      return;
    }
    if (!delegate.isEmpty()) { // After a grant, only this vote or the marker decides.
      delegateVote = new BranchVote(Integer.parseInt(delegate), BranchVote.Kind.NO, Map.of(),
          reason, cause == null ? "" : cause.sqlState());
    }
    // Only CommitTransaction carries evidence. It rolls back if a writable branch has no vote.
    boolean withVotes = !prepared.isEmpty()
        && slots.values().stream()
            .anyMatch(s -> !s.readOnly() && !prepared.containsKey(s.resource()))
        || delegateVote != null;
    boolean mayHoldRows = !prepared.isEmpty() || remoteVotes.hasCalls();
    String endedBy = "";
    try {
      if (withVotes && !attached.isEmpty()) {
        rollBackAttached();
      }
      attached.detachAll();
      Json response = gavel.coordinators.insist(withVotes ? Rpc.COMMIT : Rpc.ROLLBACK, "",
          withVotes ? commitRequest(false) : Map.of("transactionId", id, "reason", reason),
          ROLLBACK, Deadline.after(mayHoldRows ? ROLLBACK : Duration.ZERO));
      endedBy = response.get("transaction").text("cause");
    } catch (CallFailure failure) {
      if (Outcomes.of(failure) instanceof HeuristicException heuristic) {
        throw heuristic;
      }
      if (!failure.isOutcome()) {
        Background.LOG.log(System.Logger.Level.WARNING, "the coordinator was not notified of the "
            + "rollback of transaction " + id + ", and ends it at its timeout", failure);
      } else {
        endedBy = failure.reason();
        rollbackOutcome = Outcomes.of(failure);
      }
    }
    // The coordinator itself counts a rollback with any other cause.
    if (endedBy.isEmpty() || endedBy.equals("ROLLED_BACK_BY_CLIENT")) {
      reportFailure();
    }
  }

  GavelException findRollbackOutcome() {
    return rollbackOutcome;
  }

  /** The plain request follows in every case. It waits for the other branches. */
  private void rollBackAttached() {
    try {
      attached.finish(numbers -> gavel.coordinators.insist(
          Rpc.COMMIT, "", attachedRequest(false, numbers), ROLLBACK, ONCE));
    } catch (CallFailure failure) {
      Background.LOG.log(System.Logger.Level.DEBUG, "the attached branches have ended", failure);
    }
  }

  /** Ends a failed transaction for which this client requests no decision. */
  void abandon(String reason) {
    if (reservation != null) {
      gavel.reservations.rollBack(reservation, reason);
    }
    reportFailure();
  }

  /** Reports the ended transaction, if the error of a database has kept it from committing. */
  private void reportFailure() {
    DatabaseFailure cause = errors.findFirst();
    if (cause == null || readOnly || gavel.testMode) {
      return;
    }
    // A called service does not know whether its caller retries a conflict.
    if (part == null || !Outcomes.isConflict(cause.sqlState())) {
      boolean isBegun = !id.isEmpty() || reservation != null;
      Attempt.reportUnlessRetried(() -> gavel.reporter.countFailure(cause, isBegun));
    }
  }

  void noteLocalCommit(boolean canReuseName) {
    if (reservation == null) {
      gavel.reporter.countLocalCommit();
    } else {
      gavel.reservations.commit(reservation, canReuseName);
    }
  }

  /** Waits until the databases have applied a commit, so hooks can read the changes. */
  private List<String> awaitApplied(Json committed) {
    Deadline end = Deadline.after(APPLY);
    List<String> pending = attached.listPending(committed);
    try {
      for (Backoff backoff = new Backoff(); !pending.isEmpty() && !end.hasPassed(); ) {
        backoff.pause();
        pending = attached.listPending(awaitOutcome(gavel.coordinators, id, end));
      }
    } catch (GavelException e) {
      warnOfPending(pending, e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    return pending;
  }

  private void warnOfPending(List<String> pending, Exception cause) {
    Background.LOG.log(System.Logger.Level.WARNING,
        "transaction " + id + " is committed, but may not be applied at " + pending, cause);
  }

  /** Returns a transaction when it is known to be committed, and throws any other outcome. */
  static Json awaitOutcome(Coordinators coordinators, String id, Deadline end)
      throws GavelException {
    try {
      for (Backoff backoff = new Backoff(); ; backoff.pause()) {
        Json known = coordinators
            .ask(Rpc.GET, () -> Map.of("transactionId", id), ATTEMPT, end)
            .get("transaction");
        String outcome = known.text("outcome");
        if (outcome.equals("OUTCOME_COMMITTED")) {
          return known;
        } else if (outcome.equals("OUTCOME_ROLLED_BACK")) {
          throw Outcomes.aborted(
              id, known.text("reason"), known.text("cause"), known.text("sqlstate"))
              .causedBy(null);
        } else if (outcome.startsWith("OUTCOME_HEURISTIC")) {
          throw new HeuristicException(
              "transaction " + id + " ended as " + outcome + ": the databases may disagree", id);
        } else if (outcome.equals("OUTCOME_FORGOTTEN") || end.hasPassed()) {
          throw new InDoubtException(id, "the coordinator answered " + outcome);
        }
      }
    } catch (CallFailure failure) {
      throw new InDoubtException(id, failure.getMessage()).causedBy(failure.getCause());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new InDoubtException(id, "the thread was interrupted").causedBy(e);
    }
  }
}
