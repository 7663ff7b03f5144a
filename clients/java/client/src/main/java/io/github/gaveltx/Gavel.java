package io.github.gaveltx;

import java.lang.ref.WeakReference;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/**
 * A client of one coordinator, or of several that share a log. Threads may share it.
 *
 * <pre>{@code
 * gavel.transaction(Options.over("bank_a", "bank_b"), tx -> {
 *   debit(tx.join("bank_a", poolA));
 *   credit(tx.join("bank_b", poolB));
 *   return null;
 * });
 * }</pre>
 */
public final class Gavel implements AutoCloseable {
  /** A block of work that gets a transaction or a lock. */
  @FunctionalInterface
  public interface Block<A, T, E extends Exception> {
    /** Does the work. */
    T run(A argument) throws E;
  }

  /** Work that makes its own transaction. */
  @FunctionalInterface
  public interface Work<T, E extends Exception> {
    /** Does the work. */
    T run() throws E;
  }

  private interface Retryable<T, E extends Exception, F extends Exception> {
    T run() throws E, F;
  }

  final Coordinators coordinators;
  final Background background = new Background();
  final PoolGate poolGate = new PoolGate();
  final PoolStalls poolStalls = new PoolStalls(background);
  final Prefetcher prefetcher;
  final FailureReporter reporter;
  final OutcomeLog outcomes = new OutcomeLog();
  final Reservations reservations = new Reservations(this);
  /** The resources that use XA because the coordinator could not grant them the commit. */
  final Set<String> withoutGrant = ConcurrentHashMap.newKeySet();
  final boolean plainCommit;
  final boolean testMode;
  final Duration connectTimeout;
  final Duration patience;
  final GlobalLevel globalIsolation;

  private final TestKeys testKeys = new TestKeys();
  private final ThreadLocal<List<Lock>> locks = ThreadLocal.withInitial(List::of);
  /**
   * The transactions that the thread has begun. Each begin removes those that have ended. Strong
   * references would keep an undeployed application in the threads of its container.
   */
  private final ThreadLocal<List<WeakReference<Transaction>>> begun =
      ThreadLocal.withInitial(ArrayList::new);

  private Gavel(Builder builder) {
    this.coordinators =
        new Coordinators(builder.urls, builder.resolveTls(), builder.resolveToken(), background);
    this.prefetcher = new Prefetcher(coordinators, background);
    this.reporter = new FailureReporter(coordinators, background);
    this.plainCommit = builder.plainCommit;
    this.testMode = builder.testMode;
    this.connectTimeout = builder.connectTimeout;
    this.patience = builder.patience;
    this.globalIsolation = builder.globalIsolation;
  }

  /**
   * Returns a client with the settings of the environment: GAVEL_URL, GAVEL_TLS and GAVEL_TOKEN. It
   * opens no connection until a transaction needs the coordinator.
   *
   * <p>A transaction at one database commits without the coordinator. If the reply to that commit
   * is lost, you get an {@link InDoubtException} without an id, and must check the data.
   *
   * @throws IllegalArgumentException for an address, directory or token that cannot be used
   */
  public static Gavel connect() {
    return configure().build();
  }

  /** Returns a builder that starts with the settings of {@link #connect}. */
  public static Builder configure() {
    return new Builder();
  }

  /**
   * Runs a block in a transaction, commits at its end, and returns its result. If the block throws,
   * the transaction rolls back, and the caller gets the block's exception.
   *
   * @throws GavelException as {@link Transaction#commit} does. A RefusedException also means that
   *     this thread is in a transaction already, with which the block could not be atomic.
   */
  public <T, E extends Exception> T transaction(Options options, Block<Transaction, T, E> block)
      throws SQLException, E {
    return transaction(ExtendedOptions.of(options), block);
  }

  /**
   * Is like {@link #transaction(Options, Block)}. If the idempotency key has already committed, the
   * block does not run, and the result is null.
   */
  public <T, E extends Exception> T transaction(
      ExtendedOptions options, Block<Transaction, T, E> block) throws SQLException, E {
    if (isInTransaction()) {
      throw new RefusedException("this thread is in a transaction already: "
          + "pass that one on, or call begin for one that commits separately");
    }
    Retryable<T, E, GavelException> work = () -> runOnce(options, block);
    return runWithRetries(options.base().retries(), work);
  }

  private <T, E extends Exception> T runOnce(
      ExtendedOptions options, Block<Transaction, T, E> block) throws GavelException, E {
    Transaction transaction;
    try {
      transaction = begin(options);
    } catch (CommittedException keyHasCommitted) {
      return null;
    }
    T result;
    try {
      result = block.run(transaction);
    } catch (Throwable e) {
      if (transaction.isCommitted()) { // The block has called commit, and must not run again.
        throw new CommittedException(transaction.id(), e);
      }
      transaction.errors.restoreIfRethrown(e);
      try {
        transaction.close();
      } catch (HeuristicException heuristic) {
        // As a suppressed exception it would be overlooked.
        heuristic.addSuppressed(e);
        throw heuristic;
      }
      throw e;
    }
    if (!transaction.isCommitted()) {
      transaction.commit();
    }
    return result;
  }

  /**
   * Begins a transaction that the caller commits and closes. It is separate from others of this
   * thread, and is not retried. Prefer {@link #transaction}.
   *
   * @throws RefusedException if the coordinator refuses, or cannot be reached
   */
  public Transaction begin(Options options) throws GavelException {
    return begin(ExtendedOptions.of(options));
  }

  /**
   * Is like {@link #begin(Options)}.
   *
   * @throws CommittedException if the idempotency key has already committed
   */
  public Transaction begin(ExtendedOptions options) throws GavelException {
    return startTransaction(new Transaction(this, options, locks.get(), null));
  }

  /**
   * Joins the transaction of a calling service. The request's deadline replaces the timeout.
   *
   * @throws RefusedException in test mode, where the work would commit alone, and with a
   *     global isolation above READ_COMMITTED
   */
  public Transaction begin(Options options, Part part) throws GavelException {
    return begin(ExtendedOptions.of(options), part);
  }

  /** Is like {@link #begin(Options, Part)}, and also refuses an idempotency key. */
  public Transaction begin(ExtendedOptions options, Part part) throws GavelException {
    if (testMode) {
      throw new RefusedException("a service in test mode cannot join its caller's transaction: "
          + "turn test mode off, and start a TestCoordinator");
    }
    if (options.hasIdempotencyKey()) {
      throw new RefusedException("a called service cannot have an idempotency key: "
          + "set the key on the caller's transaction");
    }
    if (usesSnapshots(options)) {
      throw new RefusedException(Snapshots.NO_SERVICES);
    }
    ExtendedOptions limited = options.withBase(part.applyDeadline(options.base()));
    return startTransaction(new Transaction(this, limited, locks.get(), part));
  }

  private Transaction startTransaction(Transaction transaction) throws GavelException {
    transaction.snapshots.checkOptions();
    if (testMode) {
      testKeys.claim(transaction);
    }
    transaction.begin();
    begun.get().removeIf(other -> !isOpen(other));
    begun.get().add(new WeakReference<>(transaction));
    return transaction;
  }

  private boolean isInTransaction() {
    return begun.get().stream().anyMatch(Gavel::isOpen);
  }

  private static boolean isOpen(WeakReference<Transaction> reference) {
    Transaction transaction = reference.get();
    return transaction != null && transaction.isOpen();
  }

  /**
   * Has the coordinator run statements as one transaction, in one call, and returns when the
   * transaction is committed. The operator must allow that for each resource. After a lost answer,
   * the call is retried with the same idempotency key.
   *
   * @throws AbortedException if the transaction was rolled back
   * @throws InDoubtException if the outcome is unknown. Retry with {@link InDoubtException#key}.
   * @throws HeuristicException if the databases may disagree
   * @throws RefusedException if this call has changed nothing; an earlier call with its key may
   *     have committed. A call is also refused within a transaction or a named lock.
   */
  public Executed execute(Request request) throws GavelException {
    if (isInTransaction() || !locks.get().isEmpty()) {
      throw new RefusedException("execute cannot use this thread's transaction or lock: "
          + "run the statements on a joined connection");
    }
    ExtendedOptions options = ExtendedOptions.of(request.options);
    if (usesSnapshots(options) || isIsolated(options) && request.hasSeveralResources()) {
      throw new RefusedException(
          "execute has no global isolation: use transaction, or call withoutGlobalIsolation");
    }
    Duration timeout = request.options.timeout();
    long startNanos = System.nanoTime();
    try {
      Executed executed = Executed.decode(coordinators.execute(request,
          timeout.plus(Enlistment.ATTEMPT), Deadline.after(connectTimeout),
          Deadline.after(timeout.plus(patience))));
      outcomes.record(executed.id(), OutcomeLog.Outcome.COMMITTED, startNanos);
      return executed;
    } catch (AbortedException | InDoubtException | HeuristicException e) {
      outcomes.record(e.transactionId(), OutcomeLog.Outcome.of(e), startNanos);
      throw e;
    }
  }

  /** Reports whether a transaction with the options has a global isolation above READ_COMMITTED. */
  public boolean usesSnapshots(ExtendedOptions options) {
    return resolveLevel(options).usesSnapshots();
  }

  /** Reports whether a transaction with the options has barriers. */
  boolean isIsolated(ExtendedOptions options) {
    return resolveLevel(options) == GlobalLevel.READ_COMMITTED;
  }

  GlobalLevel resolveLevel(ExtendedOptions options) {
    GlobalLevel own = options.globalLevel();
    GlobalLevel level = own == GlobalLevel.DEFAULT ? globalIsolation : own;
    return level == GlobalLevel.DEFAULT ? GlobalLevel.NONE : level;
  }

  /**
   * Runs work that makes one transaction, such as a method with {@code @Transactional}. After a
   * retryable error it pauses and runs the work again, at most {@code retries} times.
   */
  public static <T, E extends Exception> T retry(int retries, Work<T, E> work) throws E {
    return Gavel.<T, E, E>runWithRetries(retries, work::run);
  }

  private static <T, E extends Exception, F extends Exception> T runWithRetries(
      int retries, Retryable<T, E, F> work) throws E, F {
    Backoff backoff = new Backoff();
    Attempt attempt = null;
    for (int left = retries; ; left--) {
      attempt = new Attempt(attempt);
      try {
        return work.run();
      } catch (Exception e) {
        if (!pauseForRetry(e, left, backoff)) {
          throw e;
        }
        attempt.dropReport();
      } finally {
        attempt.end();
      }
    }
  }

  private static boolean pauseForRetry(Exception error, int retries, Backoff backoff) {
    if (retries <= 0 || !isRetryable(error)) {
      return false;
    }
    try {
      backoff.pause();
      return true;
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      return false;
    }
  }

  /**
   * Reports whether work that ended with this error may succeed in a new transaction. It looks at
   * the causes too, so it knows errors that Spring or Hibernate have wrapped.
   */
  public static boolean isRetryable(Throwable error) {
    return Outcomes.isRetryable(error);
  }

  /**
   * Runs a block under a named lock, which is renewed until the block ends. Transactions that this
   * thread begins in the block check the lock's token at each database. So a holder that has lost
   * the lock changes nothing.
   *
   * @param ttl is how long the next holder waits if this process dies, from 1 s to 1 h
   * @param wait is how long to wait for the lock, up to 1 h
   * @throws LockHeldException if another holder has the lock after the wait
   * @throws RefusedException within a transaction, or if this thread holds the lock already
   */
  public <T, E extends Exception> T locked(
      String name, Duration ttl, Duration wait, Block<Lock, T, E> block) throws GavelException, E {
    List<Lock> outer = locks.get();
    if (isInTransaction()) {
      throw new RefusedException("lock " + name + " would be released before the open transaction "
          + "commits: take the lock first, and begin the transaction in its block");
    }
    if (outer.stream().anyMatch(held -> held.name().equals(name))) {
      throw new RefusedException("lock " + name + " is held by this thread already: "
          + "pass the outer block's Lock on");
    }
    Lock lock = new Lock(this, name, ttl);
    lock.acquire(wait);
    try {
      List<Lock> all = new ArrayList<>(outer);
      all.add(lock);
      locks.set(all);
      return block.run(lock);
    } finally {
      locks.set(outer);
      lock.release();
    }
  }

  /**
   * Returns when a transaction with an unknown outcome is found to be committed.
   *
   * @throws GavelException an AbortedException or HeuristicException if it ended so, and an
   *     InDoubtException when the client's patience is over
   */
  public void await(String transactionId) throws GavelException {
    Enlistment.awaitOutcome(coordinators, transactionId, Deadline.after(patience));
  }

  /**
   * Returns if a coordinator is in charge. Each address gets one attempt of up to 2 seconds.
   *
   * @throws RefusedException if no coordinator in charge has answered
   */
  public void ping() throws GavelException {
    coordinators.ping(Duration.ofSeconds(2));
  }

  /**
   * Adds a listener for metrics. It receives "committed", "rolled_back", "unknown" or "heuristic",
   * and the time since the begin, in the thread that ends a transaction. Its errors are logged. It
   * is not called for a transaction without work, or for the part of a called service.
   */
  public void addOutcomeListener(BiConsumer<String, Duration> listener) {
    outcomes.listeners.add(Objects.requireNonNull(listener, "listener"));
  }

  /**
   * Closes the connections to the coordinators, and waits up to 3 seconds for the client's threads.
   * Open and later transactions still work, but keep no thread or connection after their end.
   */
  @Override
  public void close() {
    if (!background.isClosed()) {
      background.close();
      prefetcher.finishBeforeExit();
      coordinators.closeIdle();
      background.joinThreads();
    }
  }

  /** The settings of a client. */
  public static final class Builder {
    private List<String> urls =
        List.of(readVariable("GAVEL_URL", "http://127.0.0.1:7441").split(","));
    private Path directory;
    private SSLContext context;
    private String token = readVariable("GAVEL_TOKEN", null);
    private Supplier<String> tokenSupplier;
    private boolean plainCommit = true;
    private boolean testMode;
    private Duration connectTimeout = Duration.ofSeconds(10);
    private Duration patience = Duration.ofSeconds(60);
    private GlobalLevel globalIsolation = GlobalLevel.NONE;

    private Builder() {
      String tls = readVariable("GAVEL_TLS", null);
      directory = tls == null ? null : Path.of(tls);
    }

    private static String readVariable(String name, String fallback) {
      String value = System.getenv(name);
      return value == null || value.isEmpty() ? fallback : value;
    }

    /**
     * Sets the HTTP addresses of all coordinators. Defaults to the variable GAVEL_URL, with commas
     * between addresses, and then to http://127.0.0.1:7441.
     */
    public Builder address(String... urls) {
      this.urls = List.of(urls);
      return this;
    }

    /**
     * Sets a directory with ca.pem, cert.pem and key.pem, from {@code gavel init certs}. With a
     * token, ca.pem is enough. Changed files are reloaded. Defaults to the variable GAVEL_TLS, and
     * then to the authorities of the system.
     */
    public Builder tls(Path directory) {
      this.directory = directory;
      return this;
    }

    /** Sets a context that takes the place of the directory. */
    public Builder tls(SSLContext context) {
      this.context = context;
      return this;
    }

    /** Sets a token that proves the client's name. Defaults to the variable GAVEL_TOKEN. */
    public Builder token(String token) {
      this.token = token;
      return this;
    }

    /**
     * Sets a function that takes the place of the token. Any thread may call it for any request, so
     * it should be fast. If it throws or returns no token, the request is retried.
     */
    public Builder tokenSupplier(Supplier<String> tokenSupplier) {
      this.tokenSupplier = tokenSupplier == null ? null : () -> {
        String current = tokenSupplier.get();
        if (current == null || current.isBlank()) {
          throw new IllegalStateException("the token is empty");
        }
        return current;
      };
      return this;
    }

    /**
     * Commits a transaction that uses one database with a plain COMMIT, without PREPARE and without
     * the coordinator. Such a transaction has no id, a lost answer leaves its outcome unknown, and
     * it makes strict readers retry. Transactions under a named lock or global isolation still use
     * the coordinator. MariaDB with XA and a binary log takes two phases if a coordinator is
     * reachable. Defaults to true.
     */
    public Builder plainCommit(boolean plainCommit) {
      this.plainCommit = plainCommit;
      return this;
    }

    /**
     * Runs transactions without a coordinator, for the tests of an application. The databases
     * commit one after another, so transactions are NOT atomic. Named locks and {@link
     * Gavel#execute} still need a coordinator. Any JDBC database can join, such as H2. The client
     * keeps idempotency keys in memory. Defaults to false.
     */
    public Builder testMode(boolean testMode) {
      this.testMode = testMode;
      return this;
    }

    /** Sets how long a call looks for a coordinator before it is refused. Defaults to 10 s. */
    public Builder connectTimeout(Duration connectTimeout) {
      this.connectTimeout = requirePositive("connectTimeout", connectTimeout);
      return this;
    }

    /** Sets how long a commit asks for its outcome before it gives up. Defaults to 60 s. */
    public Builder patience(Duration patience) {
      this.patience = requirePositive("patience", patience);
      return this;
    }

    /** Sets the default of {@link Options#globalIsolation}. Defaults to NONE. */
    public Builder globalIsolation(GlobalIsolation globalIsolation) {
      return globalLevel(GlobalLevel.of(globalIsolation));
    }

    /** Is like {@link #globalIsolation}, and accepts every level. */
    public Builder globalLevel(GlobalLevel level) {
      this.globalIsolation = Objects.requireNonNull(level, "level");
      return this;
    }

    private Supplier<SSLContext> resolveTls() {
      SSLContext fixed = context;
      if (fixed != null) {
        return () -> fixed;
      }
      return directory == null ? null : new Tls(directory);
    }

    private Supplier<String> resolveToken() {
      if (tokenSupplier != null) {
        return tokenSupplier;
      }
      String fixed = Coordinators.checkToken(token);
      return () -> fixed;
    }

    private static Duration requirePositive(String name, Duration value) {
      if (value.isNegative() || value.isZero()) {
        throw new IllegalArgumentException(name + " must be positive (got " + value + ")");
      }
      return value;
    }

    /**
     * Returns the client. It does not connect yet.
     *
     * @throws IllegalArgumentException for an address, directory or token that cannot be used
     */
    public Gavel build() {
      return new Gavel(this);
    }
  }
}
