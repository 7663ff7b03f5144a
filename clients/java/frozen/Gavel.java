import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.math.BigDecimal;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * Makes the work on several connections of pgjdbc one transaction. It is a file to copy, and threads may share an object.
 * gavel's Maven packages add TLS, retries, locks, the outbox and JPA.
 *
 * @deprecated This file is frozen, and gets no further changes. Use the Maven artifact
 *     io.github.gavel-tx:gavel-client.
 */
@Deprecated
public final class Gavel {
  /** None of the changes remain. The SQLSTATE is 57014 after the timeout, and 40P01 after a deadlock. */
  public static class AbortedException extends SQLException {
    private static final long serialVersionUID = 1;

    AbortedException(String why, String sqlState, Throwable cause) {
      super(why, sqlState, cause);
    }
  }

  /** The transaction may have committed: ask GetTransaction, or `gavel tx show`, before you repeat the work. */
  public static class InDoubtException extends SQLException {
    private static final long serialVersionUID = 1;

    InDoubtException(String id, String why) {
      super("the outcome of transaction " + id + " is unknown, and it may have committed: " + why);
    }
  }

  /** A branch ended against the decision, or nothing proves how it ended: check the data. */
  public static class HeuristicException extends SQLException {
    private static final long serialVersionUID = 1;

    HeuristicException(String why) {
      super(why);
    }
  }

  private static final System.Logger LOG = System.getLogger("gavel");
  private static final Duration CALL = Duration.ofSeconds(15);
  private static final List<String> REFUSALS = List.of(
      "invalid_argument", "not_found", "permission_denied", "unauthenticated", "failed_precondition", "unimplemented");

  private final ObjectMapper json;
  private final HttpClient http;
  private final ScheduledThreadPoolExecutor timer;
  private final Duration patience;
  private final List<String> urls;
  private final AtomicInteger at;
  private final boolean isIsolated;

  /** Takes the addresses of all coordinators that share a log, such as http://127.0.0.1:7441. One of them serves. */
  public Gavel(String... urls) {
    this(Duration.ofSeconds(60), urls);
  }

  /** The patience is how long a commit asks for its outcome. */
  Gavel(Duration patience, String... urls) {
    this.patience = patience;
    // Errors must not reveal the credentials of a URL, which are never sent.
    this.urls = List.of(urls).stream().map(url -> url.replaceFirst("//[^/]*@", "//")).toList();
    json = new ObjectMapper();
    // Version 1.1, because closing the connection is what cancels AwaitDeadlock.
    http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).connectTimeout(Duration.ofSeconds(3)).build();
    at = new AtomicInteger();
    isIsolated = false;
    timer = new ScheduledThreadPoolExecutor(1, Gavel::daemon);
    timer.setRemoveOnCancelPolicy(true);
    timer.setKeepAliveTime(1, TimeUnit.MINUTES);
    timer.allowCoreThreadTimeOut(true);
  }

  private Gavel(Gavel shared, boolean isIsolated) {
    json = shared.json;
    http = shared.http;
    timer = shared.timer;
    patience = shared.patience;
    urls = shared.urls;
    at = shared.at;
    this.isIsolated = isIsolated;
  }

  /**
   * Returns a client that shares the connections of this one, and has the level "read committed" or "none". With the first, a
   * lock at one database guards data at the others. A database that does not catch up ends the transaction with SQLSTATE 40001.
   */
  public Gavel withGlobalIsolation(String level) {
    if (!level.equals("read committed") && !level.equals("none")) {
      throw new IllegalArgumentException("global isolation must be one of \"read committed\" and \"none\" (got " + level
          + "); snapshots over databases need the SDK for Go");
    }
    return new Gavel(this, !level.equals("none"));
  }

  /** Begins a transaction over databases that the coordinator knows by these names. */
  public Transaction begin(Duration timeout, String... resources) throws SQLException {
    long deadline = System.nanoTime() + timeout.toNanos();
    ObjectNode request = json.createObjectNode().put("timeout", BigDecimal.valueOf(timeout.toMillis(), 3) + "s");
    for (String resource : resources) request.withArray("resources").add(resource);
    JsonNode begun = ask("BeginTransaction", request, Duration.ofSeconds(10));
    // The coordinator takes 0 for its default of 30 s.
    return new Transaction(begun, timeout.isZero() ? deadline + TimeUnit.SECONDS.toNanos(30) : deadline);
  }

  /** A transaction. Closing it without a commit rolls it back. */
  public final class Transaction implements AutoCloseable {
    private final String id;
    private final JsonNode begun;
    private final long deadline;
    private final Future<?> expiry;
    private final Map<String, JsonNode> enlisted = new LinkedHashMap<>();
    private final List<Branch> joined = new CopyOnWriteArrayList<>();
    /** Why the transaction cannot commit. Each call gets a new exception. */
    private final AtomicReference<Supplier<SQLException>> failure = new AtomicReference<>();
    private volatile boolean ended;

    private Transaction(JsonNode begun, long deadline) {
      this.id = begun.path("transactionId").asText();
      this.begun = begun;
      this.deadline = deadline;
      for (JsonNode branch : begun.path("branches")) enlisted.put(branch.path("resource").asText(), branch);
      expiry = timer.schedule(() -> abort("its timeout is over", "57014", null), millisLeft(), TimeUnit.MILLISECONDS);
    }

    /**
     * Makes the work on a connection a part of the transaction, and switches autocommit off. Until the transaction ends, a
     * commit or rollback on the connection fails the transaction, and the connection then refuses statements.
     */
    public void join(String resource, Connection connection) throws SQLException {
      if (ended) throw new SQLException("the transaction has ended", "25000");
      try {
        for (Branch other : joined) {
          if (!other.resource.equals(resource)) continue;
          if (other.connection == connection) return;
          throw new SQLException("another connection has joined for " + resource);
        }
        if (!enlisted.containsKey(resource)) throw new SQLException("begin has not named the resource " + resource);
        Branch branch = new Branch(this, enlisted.get(resource), connection);
        joined.add(branch);
        branch.begin();
      } catch (SQLException | RuntimeException e) {
        abort(resource + " could not join: " + e.getMessage(), null, e);
        throw e;
      }
    }

    /** Prepares the work on all connections, and returns when all of it is committed. */
    public void commit() throws SQLException {
      if (ended) throw new SQLException("the transaction has ended", "25000");
      ended = true;
      ObjectNode request = json.createObjectNode().put("transactionId", id).put("complete", true);
      ArrayNode votes = request.putArray("votes");
      List<Branch> writers = new ArrayList<>();
      // They stay open until the outcome, so their locks outlast the commits of the others.
      List<Branch> readers = new ArrayList<>(joined);
      String where = "the coordinator";
      try {
        for (Branch branch : joined) {
          where = branch.resource;
          if (branch.isReadOnly()) branch.checkRead();
          else writers.add(branch);
        }
        awaitSlots(writers);
        for (Branch branch : writers) {
          where = branch.resource;
          ObjectNode evidence = branch.prepare();
          if (evidence == null) continue;
          readers.remove(branch);
          votes.add(vote(branch.resource, "VOTE_YES").set("evidence", evidence));
        }
        check();
      } catch (SQLException | RuntimeException e) {
        abort(where + ": " + e.getMessage(), e instanceof SQLException ? ((SQLException) e).getSQLState() : null, e);
        // Without the vote of a writer, CommitTransaction rolls back, and the coordinator keeps the evidence.
        rollBack(votes.size() > 0 && votes.size() < writers.size() ? request : null);
        throw failure.get().get();
      }
      expiry.cancel(false);
      writers.removeAll(readers);
      writers.forEach(Branch::leave);
      for (String resource : enlisted.keySet()) {
        if (writers.stream().noneMatch(b -> b.resource.equals(resource))) votes.add(vote(resource, "VOTE_READ_ONLY"));
      }
      // An earlier interrupt must not leave the prepared branches without a decision.
      boolean interrupted = Thread.interrupted();
      boolean isCommitted = false;
      try {
        ask("CommitTransaction", request, patience);
        isCommitted = true;
      } finally {
        for (Branch reader : readers) reader.endRead(isCommitted);
        if (interrupted) Thread.currentThread().interrupt();
      }
    }

    private ObjectNode vote(String resource, String vote) {
      return json.createObjectNode().put("branch", enlisted.get(resource).path("branch").asInt()).put("vote", vote);
    }

    private void awaitSlots(List<Branch> writers) throws SQLException {
      if (!begun.path("ask").asBoolean() || writers.isEmpty()) return;
      ObjectNode request = json.createObjectNode().put("transactionId", id).put("preparing", true);
      for (Branch branch : writers) request.withArray("resources").add(branch.resource);
      ask("EnlistBranch", request, Duration.ofMillis(Math.min(millisLeft(), 10_000)));
    }

    /** Rolls back. If changes may remain, it throws an IllegalStateException whose cause is a HeuristicException. */
    @Override
    public void close() {
      if (ended) return;
      ended = true;
      try {
        rollBack(null);
      } catch (HeuristicException e) {
        throw new IllegalStateException(e.getMessage(), e);
      }
    }

    private void rollBack(ObjectNode votes) throws HeuristicException {
      expiry.cancel(false);
      joined.forEach(Branch::rollBack);
      joined.forEach(Branch::leave);
      try {
        if (votes != null) ask("CommitTransaction", votes, Duration.ofSeconds(2));
        else ask("RollbackTransaction", json.createObjectNode().put("transactionId", id), Duration.ofSeconds(2));
      } catch (HeuristicException e) {
        throw e;
      } catch (SQLException e) {
        if (votes == null || e instanceof InDoubtException) {
          LOG.log(System.Logger.Level.WARNING, "the coordinator rolls transaction " + id + " back at its timeout", e);
        }
      }
      for (Branch branch : joined) {
        if (branch.unproven) throw branch.heuristic();
      }
    }

    private long millisLeft() {
      return Math.max(TimeUnit.NANOSECONDS.toMillis(deadline - System.nanoTime()), 1);
    }

    private void check() throws SQLException {
      if (deadline - System.nanoTime() <= 0) abort("its timeout is over", "57014", null);
      if (failure.get() != null) throw failure.get().get();
    }

    private void abort(String why, String sqlState, Throwable cause) {
      fail(() -> new AbortedException("transaction " + id + " was rolled back: " + why, sqlState, cause));
    }

    /** Records the first cause, and frees the rows without waiting for the program. */
    private void fail(Supplier<SQLException> cause) {
      if (failure.compareAndSet(null, cause)) joined.forEach(branch -> daemon(branch::rollBack).start());
    }

    /** Runs until an interrupt, and fails the transaction if the coordinator picks it as the victim of a deadlock. */
    private void awaitDeadlock(String resource) {
      ObjectNode request = json.createObjectNode();
      request.putObject("wait").put("transactionId", id).put("resource", resource);
      while (!Thread.currentThread().isInterrupted() && failure.get() == null) {
        try {
          ask("AwaitDeadlock", request, Duration.ofMillis(millisLeft()));
          abort("it was in a deadlock over databases, and waited at " + resource, "40P01", null);
        } catch (SQLException e) {
          pause(1000); // Without an answer, the timeout ends a deadlock.
        }
      }
    }
  }

  /**
   * The work on one connection. The program keeps its raw connection, so this takes the place of pgjdbc's QueryExecutor, a
   * private field, until the transaction ends. There it sees every statement and its command tags.
   */
  private final class Branch {
    /** COMMIT runs a cursor WITH HOLD to its end. This one fails there, so the COMMIT rolls back. */
    private static final String GUARD = "DECLARE gavel_guard NO SCROLL CURSOR WITH HOLD FOR "
        + "SELECT pg_catalog.current_setting('gavel.only_gavel_may_commit')";
    private static final String BRANCH = "SELECT pg_catalog.current_setting('gavel.branch', true)";
    /** The branch has written nothing, also not by way of an extension, and its COMMIT has no reason to fail. */
    private static final String IS_READER = "pg_catalog.pg_current_xact_id_if_assigned() IS NULL "
        + "AND pg_catalog.current_setting('transaction_isolation') <> 'serializable' "
        + "AND NOT EXISTS (SELECT FROM pg_catalog.pg_foreign_data_wrapper) "
        + "AND NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN "
        + "('dblink', 'plproxy', 'pg_net', 'http', 'citus', 'pg_cron', 'pg_background', 'timescaledb')) "
        + "AND NOT EXISTS (SELECT FROM pg_catalog.pg_language WHERE NOT lanpltrusted AND lanname NOT IN ('internal', 'c'))";
    private static final String TOO_LATE = "SET TRANSACTION, and LOCK TABLE above READ COMMITTED, must come before the snapshot "
        + "that join takes: send them first, or before join";
    private static final Map<String, Integer> MILLIS = Map.of("s", 1000, "min", 60_000, "h", 3_600_000, "d", 86_400_000);

    private final Transaction transaction;
    private final JsonNode enlisted;
    private final String resource;
    private final String name;
    private final Connection connection;
    private final Connection driver;
    private final Field field;
    private final Object executor;
    private final Method cancelQuery;
    private final Method transactionState;

    /** Held while a thread uses the connection. The statements of this class are sent with it held. */
    private final ReentrantLock inUse = new ReentrantLock();
    private boolean mayHaveQueried;
    /** Held during a cancel request, which must not hit a later statement. It guards running. */
    private final Object cancelling = new Object();
    private boolean running;
    /** No statement of the program would have taken the snapshot yet. */
    private boolean opening = true;
    /** All that the transaction has done, or null if it cannot begin again with that. */
    private List<String> replay;
    private boolean hasCursor;
    /** The cursor may be within a savepoint of the program, and a rollback to that would remove it. */
    private boolean isNested;
    /** The session's application_name, once the branch has replaced that by its tag. */
    private String application;
    /** The level is above READ COMMITTED. It is known with the cursor. */
    private boolean keepsSnapshot;
    private boolean open;
    private volatile boolean unproven;
    private volatile boolean left;
    /** The program's statements that run, and those that have ended. A COPY goes on without this class, so it never ends. */
    private final AtomicInteger busy = new AtomicInteger();
    private final AtomicLong statements = new AtomicLong();
    /** How many statements the other branches had ended before the last barrier. */
    private final AtomicLong passedAt = new AtomicLong();

    Branch(Transaction transaction, JsonNode enlisted, Connection connection) throws SQLException {
      this.transaction = transaction;
      this.enlisted = enlisted;
      this.resource = enlisted.path("resource").asText();
      this.name = enlisted.path("preparedName").asText();
      this.connection = connection;
      String product = connection.getMetaData().getDatabaseProductName();
      if ("MySQL".equalsIgnoreCase(product) || "MariaDB".equalsIgnoreCase(product)) {
        throw new SQLException("MariaDB and MySQL cannot join from Java: use gavel's SDK for Go with them");
      }
      try {
        Class<?> type = Class.forName("org.postgresql.jdbc.PgConnection");
        driver = (Connection) connection.unwrap(type);
        cancelQuery = type.getMethod("cancelQuery");
        transactionState = type.getMethod("getTransactionState");
        field = type.getDeclaredField("queryExecutor");
        field.setAccessible(true);
        executor = field.get(driver);
        if (Proxy.isProxyClass(executor.getClass())) throw new IllegalStateException("it has joined already");
        field.set(driver, proxy(field.getType(), this::intercept));
      } catch (ReflectiveOperationException | SQLException | RuntimeException e) {
        throw new SQLException("this connection to " + product + " cannot join (" + e + "): use a separate connection of "
            + "pgjdbc 42 for each resource, or the Maven package gavel-client", e);
      }
    }

    boolean isReadOnly() {
      return enlisted.path("readOnly").asBoolean();
    }

    private boolean isIn(String state) throws SQLException {
      return call(driver, transactionState).toString().equals(state);
    }

    void begin() throws SQLException {
      use(() -> {
        replay = isIn("IDLE") ? new ArrayList<>() : null;
        connection.setAutoCommit(false);
        if (replay == null) statements.incrementAndGet(); // Work before the join may have taken a lock.
        mayHaveQueried = replay == null;
        if (replay != null) guard(List.of());
        else postponeGuard(List.of());
        if (isIn("IDLE")) throw new SQLException("the connection commits each statement alone");
        open = true;
        return null;
      });
    }

    /** Runs statements, and gives the branch its name, a tag and the limit for a paused process. That takes no snapshot. */
    private void postponeGuard(List<String> first) throws SQLException {
      hasCursor = false;
      query("SET LOCAL gavel.branch = " + literal(name)); // It comes before any savepoint of the program.
      String[] shown = show(first, "idle_in_transaction_session_timeout").split("(?<=\\d)(?!\\d)", 2);
      long current = Long.parseLong(shown[0]) * MILLIS.getOrDefault(shown[1], 1);
      long limit = Math.min(transaction.millisLeft() + 1000, current > 0 ? current : Integer.MAX_VALUE);
      tagSession(List.of("SET LOCAL idle_in_transaction_session_timeout = " + limit + "; "));
    }

    /** Runs statements, and replaces the session's name by the tag. */
    private void tagSession(List<String> first) throws SQLException {
      String shown = show(first, "application_name");
      if (literal(shown).equals(tag())) return;
      application = shown;
      query("SET LOCAL application_name = " + tag());
    }

    /** It stands in for the guard's advisory lock. */
    private String tag() {
      return literal("gavel " + transaction.id);
    }

    private String show(List<String> first, String setting) throws SQLException {
      return query(String.join("", first) + "SHOW " + setting).get(0);
    }

    /** Runs statements, and then those of the guard, which take the snapshot. */
    private void guard(List<String> first) throws SQLException {
      // A text that came while the transaction had failed may have begun another.
      if (application != null && !name.equals(show(List.of(), "gavel.branch"))) {
        unproven = true;
        transaction.fail(this::heuristic);
        throw heuristic();
      }
      // The advisory lock shows the coordinator whose session holds a row.
      String digits = transaction.id.replace("-", "");
      int log = Integer.parseUnsignedInt(digits.substring(7, 12) + digits.substring(13, 16), 16) & Integer.MAX_VALUE;
      int sequence = Integer.parseUnsignedInt(digits.substring(24), 16);
      // They go alone. With prepareThreshold=-1 a whole text is parsed before it runs, which takes the snapshot.
      if (!first.isEmpty()) query(String.join("", first));
      String sql = (isReadOnly() ? "SET TRANSACTION READ ONLY; " : "")
          + (isReadOnly() || hasCursor || isIn("IDLE") ? "" : refuseEarlyNumber(mayHaveQueried))
          + "SELECT pg_catalog.set_config('gavel.branch', " + literal(name) + ", true), "
          + limit("statement_timeout") + ", " + limit("idle_in_transaction_session_timeout")
          + (application == null ? "" : ", pg_catalog.set_config('application_name', COALESCE(NULLIF("
              + "pg_catalog.current_setting('application_name'), " + tag() + "), " + literal(application) + "), true)")
          + ", pg_catalog.pg_advisory_xact_lock_shared(" + log + ", '" + sequence + "'::int); " + GUARD + "; ";
      keepsSnapshot = !show(List.of(sql), "transaction_isolation").startsWith("read ");
      hasCursor = true;
      if (keepsSnapshot && isIsolated) {
        throw new SQLException("global isolation runs each branch at READ COMMITTED, and another level is set: remove that, "
            + "or set the global isolation to none");
      }
    }

    /** Refuses a SERIALIZABLE branch that got its number before its snapshot. */
    private String refuseEarlyNumber(boolean mayHaveQueried) {
      // The branch has an ACCESS EXCLUSIVE lock that does not come from its own DDL.
      String holdsTable = "EXISTS (SELECT FROM pg_catalog.pg_locks "
          + "JOIN pg_catalog.pg_class c ON c.oid = relation "
          + "WHERE locktype = 'relation' AND pid = pg_catalog.pg_backend_pid() "
          + "AND mode = 'AccessExclusiveLock' "
          + "AND c.xmin <> pg_catalog.pg_current_xact_id()::xid)";
      // Before the first query, only a lock can have assigned the number.
      return "DO $$BEGIN "
          + "IF pg_catalog.current_setting('transaction_isolation') = 'serializable' "
          + "AND pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL THEN "
          + "IF " + (mayHaveQueried ? holdsTable : "true") + " THEN "
          + "RAISE 'a SERIALIZABLE branch that starts with an ACCESS EXCLUSIVE lock cannot be "
          + "prepared, because PostgreSQL would keep its predicate locks: lock the table "
          + "IN EXCLUSIVE MODE' USING ERRCODE = 'feature_not_supported'; END IF; END IF;"
          + " END$$; ";
    }

    /** Limits a wait at the server, for a process that is paused. A shorter limit stays. */
    private String limit(String setting) {
      String now = "pg_catalog.current_setting('" + setting + "')";
      String limit = "'" + Math.min(transaction.millisLeft() + 1000, Integer.MAX_VALUE) + "ms'";
      return "pg_catalog.set_config('" + setting + "', CASE WHEN " + now + "::interval BETWEEN '1ms' AND " + limit
          + " THEN " + now + " ELSE " + limit + " END, true)";
    }

    private Object intercept(Object proxy, Method method, Object[] args) throws SQLException {
      boolean sends = List.of("execute", "fetch", "startCopy", "fastpathCall").contains(method.getName());
      if (!sends || left || inUse.isHeldByCurrentThread()) return call(executor, method, args);
      try {
        // A cursor has its snapshot already.
        if (isIsolated && !method.getName().equals("fetch")) passBarrier();
        return use(() -> {
          if (transaction.ended) throw new SQLException("the transaction has ended", "25000");
          busy.incrementAndGet();
          try {
            return opening ? observeOpening(method, args) : observe(method, args, false);
          } finally {
            statements.incrementAndGet();
            if (!method.getName().equals("startCopy")) busy.decrementAndGet();
          }
        });
      } catch (SQLException e) {
        if (transaction.failure.get() == null) throw e;
        // This is pgjdbc's own query for rollback(). A pool resets a connection only if that succeeds.
        if ("ROLLBACK".equals(String.valueOf(args[0]))) {
          rollBack();
          return null;
        }
        SQLException outcome = transaction.failure.get().get();
        outcome.addSuppressed(e);
        throw outcome;
      }
    }

    /** Waits for the commits that the transaction has seen at other databases, or fails the transaction. */
    private void passBarrier() throws SQLException {
      boolean isBusy = false;
      long progress = 0;
      for (Branch other : transaction.joined) {
        if (other == this) continue;
        isBusy |= other.busy.get() > 0; // It comes first, so a statement that ends in between is counted.
        progress += other.statements.get();
      }
      if (transaction.ended || !isBusy && progress <= passedAt.get()) return;
      transaction.check();
      ObjectNode request = json.createObjectNode().put("transactionId", transaction.id).put("branch", enlisted.path("branch").asInt());
      try {
        ask("AwaitCommits", request, Duration.ofMillis(Math.min(transaction.millisLeft(), 10_000) + 1));
      } catch (SQLException e) {
        transaction.check();
        transaction.abort("a statement at " + resource + " was not sent: " + e.getMessage(), e.getSQLState(), e);
        throw e;
      }
      passedAt.accumulateAndGet(progress, Math::max);
    }

    /** Runs a statement of the program, and fails the transaction if the statement ends the branch. */
    private Object observe(Method method, Object[] args, boolean isLateMode) throws SQLException {
      boolean hasHandler = method.getName().equals("execute") && method.getParameterTypes()[2].isInterface();
      List<String> tags = new ArrayList<>();
      Object result = null;
      SQLException error = null;
      try {
        result = hasHandler ? execute(method, args, tags) : call(executor, method, args);
      } catch (SQLException e) {
        error = e;
        if (isLateMode && "25001".equals(e.getSQLState())) transaction.abort(TOO_LATE, "25001", e);
      }
      if (open && isIn("IDLE")) {
        open = false;
        // After an earlier end in the same text, the rest may have been committed.
        unproven = !hasHandler
            || (error != null ? tags.contains("ROLLBACK") || tags.contains("COMMIT") : !tags.equals(List.of("ROLLBACK")));
        if (unproven) transaction.fail(this::heuristic);
        else transaction.abort("only commit and close may end the work at " + resource, "2D000", null);
      }
      if (error != null) throw error;
      if (unproven) transaction.check();
      if (isNested && hasCursor && tags.contains("ROLLBACK") && isIn("OPEN")) restoreGuard();
      return result;
    }

    /** Sets the guard again, if a rollback to a savepoint has removed it. */
    private void restoreGuard() throws SQLException {
      try {
        String lost = BRANCH + " WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_cursors WHERE name = 'gavel_guard')";
        if (query(lost).contains(name)) guard(List.of());
      } catch (SQLException e) {
        transaction.abort(e.getMessage(), e.getSQLState(), e);
        throw e;
      }
    }

    /**
     * The guard takes the snapshot. Where that is too early, a transaction that began at the join begins again without the
     * guard, and one that was open before joins without it. Both get it before the first statement that is not of a Lead.
     */
    private Object observeOpening(Method method, Object[] args) throws SQLException {
      // The argument is a query of pgjdbc, or those of a batch.
      Object sent = method.getName().equals("execute") ? args[0] : "SELECT";
      Lead lead = new Lead(sent instanceof Object[] ? (Object[]) sent : new Object[] {sent});
      List<String> before = replay;
      replay = null; // After an error, the program may roll back to a savepoint and go on.
      try {
        boolean setsMode = lead.has(Lead.MODE) || lead.has(Lead.PARAMETER); // It could not begin again after the latter.
        if (before != null && hasCursor && (setsMode || keepsSnapshot && (lead.has("(LOCK|SAVEPOINT)\\b") || lead.hasQuery))) {
          driver.rollback();
          postponeGuard(before);
        }
        List<String> first = lead.beforeGuard(isNested);
        if (!hasCursor && first != null && isIn("OPEN")) guard(first);
        // The program must not read the tag, now or after a rollback to a savepoint.
        if (!hasCursor && (lead.hasQuery || lead.has("(SAVEPOINT|SHOW)\\b")) && isIn("OPEN")) {
          query("SET LOCAL application_name = " + literal(application));
        }
        isNested |= lead.has("SAVEPOINT\\b") || lead.hasQuery && !hasCursor;
      } catch (SQLException e) {
        transaction.abort(e.getMessage(), e.getSQLState(), e);
        throw e;
      }
      mayHaveQueried |= lead.hasQuery;
      opening = !(lead.hasQuery && hasCursor);
      Object result = observe(method, args, lead.has(Lead.MODE) && hasCursor);
      if (before != null && !lead.hasQuery && isIn("OPEN")) {
        // A rollback does not move a cursor back.
        lead.statements.stream().filter(text -> !Lead.is(text, "(FETCH|MOVE)\\b")).forEach(before::add);
        replay = before;
      }
      if (!hasCursor && isIn("OPEN")) tagSession(List.of());
      return result;
    }

    /** Collects the command tags. */
    private Object execute(Method method, Object[] args, List<String> tags) throws SQLException {
      Object[] observed = args.clone();
      observed[2] = proxy(method.getParameterTypes()[2], (self, event, values) -> {
        if (event.getName().equals("handleCommandStatus")) tags.add((String) values[0]);
        if (event.getName().equals("handleResultRows")) tags.add("SELECT");
        return call(args[2], event, values);
      });
      return call(executor, method, observed);
    }

    private <T> T use(Call<T> work) throws SQLException {
      inUse.lock();
      Thread watcher = daemon(() -> transaction.awaitDeadlock(resource));
      Future<?> watch = timer.schedule(watcher::start, 200, TimeUnit.MILLISECONDS);
      try {
        transaction.check();
        synchronized (cancelling) {
          running = true;
        }
        return work.run();
      } finally {
        synchronized (cancelling) {
          running = false;
        }
        watch.cancel(false);
        // The timer runs its tasks in order, so a watcher that is starting gets the interrupt.
        timer.execute(watcher::interrupt);
        inUse.unlock();
      }
    }

    void checkRead() throws SQLException {
      use(() -> checkBranch(BRANCH));
    }

    /** Ends a branch that only read. A rollback would drop its notifications and its settings for the session. */
    void endRead(boolean isCommitted) {
      Future<?> limit = timer.schedule(() -> abandon(null), 10, TimeUnit.SECONDS);
      inUse.lock();
      try {
        if (isCommitted && !isReadOnly() && isIn("OPEN")) query("CLOSE gavel_guard; COMMIT");
      } catch (SQLException | RuntimeException e) {
        LOG.log(System.Logger.Level.WARNING, "the branch at " + resource + " only read, and may have lost its locks early", e);
      } finally {
        inUse.unlock();
        limit.cancel(false);
      }
      rollBack();
      leave();
    }

    /** Returns the evidence, with which the coordinator can prove later how the branch ended, or null if it only read. */
    ObjectNode prepare() throws SQLException {
      String owner = enlisted.path("owner").path("role").asText().replace("\"", "\"\"");
      String finisher = enlisted.path("owner").path("finisher").asText();
      String canFinish = finisher.isEmpty() ? "true" : "pg_catalog.pg_has_role(" + literal(finisher) + ", current_user, "
          + "CASE WHEN pg_catalog.current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END)";
      // Deferred triggers run as the application's role. Only the owner of a prepared transaction can finish it.
      String inspect = "SET CONSTRAINTS ALL IMMEDIATE; " + (owner.isEmpty() ? "" : "SET LOCAL ROLE \"" + owner + "\"; ")
          + BRANCH + ", (" + canFinish + ")::text, "
          + "CASE WHEN " + (isIsolated ? "false" : IS_READER) + " THEN '' ELSE pg_catalog.pg_current_xact_id()::text END, "
          + "(pg_catalog.pg_control_system()).system_identifier::text, "
          + "pg_catalog.split_part(pg_catalog.pg_relation_filepath('pg_catalog.pg_class'), '/', -2), "
          + walColumn("pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8)") + ", "
          + "pg_catalog.set_config('client_min_messages', 'warning', true), pg_catalog.set_config('synchronous_commit', "
          + "CASE pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, true)";
      return use(() -> {
        if (!hasCursor) guard(List.of());
        List<String> found = checkBranch(inspect);
        if (!found.get(1).equals("true")) throw new SQLException("role " + finisher + " could not finish the branch", "42501");
        if (found.get(2).isEmpty()) return null;
        String lsn = query("CLOSE gavel_guard; PREPARE TRANSACTION " + literal(name)
            + "; SELECT " + walColumn("(pg_catalog.pg_current_wal_flush_lsn() - '0/0')::text"), true).get(0);
        ObjectNode evidence = json.createObjectNode().put("xid", found.get(2));
        evidence.putObject("identity")
            .put("system", Long.toUnsignedString(Long.parseLong(found.get(3)))).put("database", found.get(4));
        evidence.putObject("position").put("timeline", Long.parseLong(found.get(5), 16)).put("lsn", lsn);
        return evidence;
      });
    }

    /** A server with this role may refuse the functions of its WAL. Its timeline and position are 0. */
    private String walColumn(String column) {
      return "CASE WHEN pg_catalog.to_regrole('gavel_lossless') IS NULL THEN " + column + " ELSE '0' END";
    }

    /** Runs a query that starts with the branch's name. A text can end the branch and begin another transaction. */
    private List<String> checkBranch(String sql) throws SQLException {
      List<String> found = query(sql);
      open = false;
      unproven = !name.equals(found.get(0));
      if (unproven) throw heuristic();
      return found;
    }

    HeuristicException heuristic() {
      return new HeuristicException("a COMMIT or ROLLBACK in a statement has ended the work of transaction " + transaction.id
          + " at " + resource + ", and changes may remain there");
    }

    /** Cancels a running statement and rolls back. If that fails or takes too long, it closes the connection. */
    void rollBack() {
      Future<?> limit = timer.schedule(() -> abandon(null), 10, TimeUnit.SECONDS);
      // A cancel request is lost if it overtakes its statement.
      for (; !inUse.tryLock(); LockSupport.parkNanos(50_000_000)) {
        synchronized (cancelling) {
          try {
            if (running) call(driver, cancelQuery);
          } catch (SQLException e) {
            abandon(e);
          }
        }
      }
      try {
        if (left || driver.isClosed() || isIn("IDLE")) return;
        if (open && isIn("OPEN")) unproven = !name.equals(query(BRANCH).get(0));
        driver.rollback();
      } catch (SQLException | RuntimeException e) {
        abandon(e);
      } finally {
        open = false;
        inUse.unlock();
        limit.cancel(false);
      }
    }

    /** The server rolls back when the session ends. */
    private void abandon(Exception why) {
      LOG.log(System.Logger.Level.WARNING, "the connection to " + resource + " could not roll back, and is closed", why);
      try {
        driver.abort(Runnable::run);
      } catch (SQLException | RuntimeException e) {
        LOG.log(System.Logger.Level.ERROR, "the connection to " + resource + " could not be closed", e);
      }
    }

    /** Gives the connection back to the program. */
    void leave() {
      inUse.lock();
      try {
        left = true;
        field.set(driver, executor);
      } catch (IllegalAccessException e) {
        throw new IllegalStateException(e);
      } finally {
        inUse.unlock();
      }
    }

    private List<String> query(String sql) throws SQLException {
      return query(sql, false);
    }

    /** Returns the last row. After a durable write, a WARNING means that a standby may lack it. */
    private List<String> query(String sql, boolean durable) throws SQLException {
      List<String> row = new ArrayList<>();
      // A pool closes the statements of its wrapper when it gets that back, perhaps during a rollback.
      try (Statement statement = driver.createStatement()) {
        statement.setEscapeProcessing(false);
        statement.setFetchSize(0);
        for (boolean rows = statement.execute(sql); rows || statement.getUpdateCount() >= 0; rows = statement.getMoreResults()) {
          ResultSet result = statement.getResultSet();
          if (!rows || !result.next()) continue;
          row.clear();
          for (int i = 1; i <= result.getMetaData().getColumnCount(); i++) row.add(result.getString(i));
        }
        for (SQLWarning w = statement.getWarnings(); durable && w != null; w = w.getNextWarning()) {
          if (!String.valueOf(w.getSQLState()).startsWith("00")) throw new SQLException("a standby may lack the work", w);
        }
      }
      return row;
    }
  }

  /** The statements at the start of a call that take no snapshot. They change no data, so they may run without the guard. */
  private static final class Lead {
    static final String MODE = "(SET|RESET|BEGIN|START)\\b[^']*\\b(TRANSACTION|ISOLATION|DEFERRABLE|WRITE)";
    static final String PARAMETER = "[^?]*+\\?";
    /** These cannot run twice. */
    private static final String ONCE =
        "(SAVEPOINT|RELEASE|ROLLBACK|FETCH|MOVE)\\b|[^']*(DEFERRABLE|TRANSACTION\\s+SNAPSHOT)|" + PARAMETER;
    private static final String ENDING = "(COMMIT|END|PREPARE\\s+TRANSACTION|ABORT|ROLLBACK(?!(\\s+\\w+)?\\s+TO\\b))\\b";
    private static final Pattern FIRST_WORDS =
        Pattern.compile("(?i)(SET|RESET|SHOW|LOCK|BEGIN|START|SAVEPOINT|RELEASE|ROLLBACK(\\s+\\w+)?\\s+TO|FETCH|MOVE)\\b");
    private static final Pattern TOKEN = Pattern.compile("(?sU);|\\z|--[^\\n\\r]*|/\\*|\"[^\"]*\"?|'[^']*'?"
        + "|(?<![\\w$])(?:[Ee]'(?:[^'\\\\]|\\\\.|'')*+'?|(\\$(?!\\d)\\w*\\$).*?(?:\\1|\\z))");
    private static final Pattern COMMENT_MARK = Pattern.compile("/\\*|\\*/");

    /** Each has its semicolon. */
    final List<String> statements;
    final boolean hasQuery;
    private final List<String> all = new ArrayList<>();

    Lead(Object[] queries) {
      for (Object query : queries) split(query.toString());
      statements = all.stream().takeWhile(text -> FIRST_WORDS.matcher(text).lookingAt()).collect(Collectors.toList());
      hasQuery = statements.size() < all.size();
    }

    static boolean is(String statement, String start) {
      return Pattern.compile(start, Pattern.CASE_INSENSITIVE).matcher(statement).lookingAt();
    }

    boolean has(String start) {
      return statements.stream().anyMatch(text -> is(text, start));
    }

    /**
     * Returns what must run before the guard is set for the call, or null if the call goes without it. Within a savepoint the
     * program may recover from an error, so that must be the error of its own call.
     */
    List<String> beforeGuard(boolean isNested) {
      if (!hasQuery) return null;
      int end = statements.size();
      while (end > 0 && !is(statements.get(end - 1), "LOCK\\b|" + MODE)) end--;
      if (statements.stream().limit(end).noneMatch(text -> isNested || is(text, ONCE))) return statements.subList(0, end);
      return all.stream().anyMatch(text -> is(text, ENDING)) ? List.of() : null;
    }

    /** Adds the statements of a text, without comments. */
    private void split(String text) {
      StringBuilder statement = new StringBuilder();
      Matcher token = TOKEN.matcher(text);
      Matcher mark = COMMENT_MARK.matcher(text);
      for (int at = 0; token.find(at); ) {
        String found = token.group();
        statement.append(text, at, token.start()).append(found.isEmpty() || "-/;".indexOf(found.charAt(0)) >= 0 ? " " : found);
        at = token.end();
        for (int depth = found.equals("/*") ? 1 : 0; depth > 0 && mark.find(at); at = mark.end()) {
          depth += mark.group().equals("/*") ? 1 : -1;
        }
        if (!found.equals(";") && !found.isEmpty()) continue;
        if (!statement.toString().isBlank()) all.add(statement.toString().strip() + "; ");
        if (found.isEmpty()) return;
        statement.setLength(0);
      }
    }
  }

  private interface Call<T> {
    T run() throws SQLException;
  }

  /** Makes a call until it has a definite answer: a lost answer, or a coordinator that does not serve, is none. */
  private JsonNode ask(String method, ObjectNode request, Duration patience) throws SQLException {
    long end = System.nanoTime() + patience.toNanos();
    for (long pause = 20, lateCalls = 0; ; pause = Math.min(2 * pause, 1000)) {
      String why;
      boolean isStandby = false;
      int asked = at.get();
      try {
        URI uri = URI.create(urls.get(asked) + "/gavel.v1.TransactionService/" + method);
        HttpResponse<String> response = http.send(
            HttpRequest.newBuilder(uri).timeout(method.startsWith("Await") ? patience : CALL)
                .header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(request.toString())).build(),
            HttpResponse.BodyHandlers.ofString());
        if (method.equals("AwaitCommits")) settleBarrier(response);
        JsonNode answer = json.readTree(response.body());
        // A gateway can answer with status 200 too.
        boolean isValid = method.equals("CommitTransaction")
            ? answer.at("/transaction/outcome").asText().equals("OUTCOME_COMMITTED")
            : answer.isObject();
        if (response.statusCode() == 200 && isValid) return answer;
        why = answer.path("message").asText("HTTP " + response.statusCode());
        settle(answer, why, method.equals("CommitTransaction"));
        isStandby = answer.findPath("reason").asText().equals("STANDBY");
      } catch (IOException e) {
        why = e.toString();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        throw late(method, request, "interrupted");
      }
      at.set((asked + 1) % urls.size());
      if (end - System.nanoTime() <= 0 && (!isStandby || ++lateCalls >= urls.size())) throw late(method, request, why);
      pause(pause);
    }
  }

  private static SQLException late(String method, ObjectNode request, String why) {
    return method.equals("CommitTransaction")
        ? new InDoubtException(request.path("transactionId").asText(), why)
        : new AbortedException("no coordinator serves: " + why, null, null);
  }

  /** Throws the refusals of a barrier that another coordinator would not change. */
  private void settleBarrier(HttpResponse<String> response) throws SQLException, IOException {
    if (response.statusCode() == 501 || response.statusCode() == 404 && !response.body().startsWith("{")) {
      throw new AbortedException("the coordinator is too old for global isolation: update it", null, null);
    }
    JsonNode answer = json.readTree(response.body());
    if (List.of("RESOURCE_UNAVAILABLE", "OVERLOADED").contains(answer.findPath("reason").asText())) {
      throw new AbortedException(answer.path("message").asText(), "40001", null);
    }
  }

  /** Throws what a definite answer means. */
  private static void settle(JsonNode answer, String why, boolean deciding) throws SQLException {
    String code = answer.path("code").asText();
    if (code.equals("data_loss")) throw new HeuristicException(why);
    // After the refusal of a commit, an earlier call may have committed. A fenced coordinator has a successor.
    boolean refused = REFUSALS.contains(code) && !deciding && !answer.findPath("reason").asText().equals("FENCED");
    boolean isAborted = code.equals("aborted") && answer.findPath("reason").isTextual();
    if (isAborted || refused) throw new AbortedException(why, answer.findPath("sqlstate").textValue(), null);
  }

  private static String literal(String text) {
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'";
  }

  private static Object proxy(Class<?> type, InvocationHandler handler) {
    return Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler);
  }

  private static Object call(Object target, Method method, Object... args) throws SQLException {
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      if (e.getCause() instanceof RuntimeException) throw (RuntimeException) e.getCause();
      if (e.getCause() instanceof Error) throw (Error) e.getCause();
      throw e.getCause() instanceof SQLException ? (SQLException) e.getCause() : new SQLException(e.getCause());
    } catch (IllegalAccessException e) {
      throw new IllegalStateException(e);
    }
  }

  private static Thread daemon(Runnable work) {
    Thread thread = new Thread(work, "gavel");
    thread.setDaemon(true);
    return thread;
  }

  /** The pause is jittered, to avoid repeated collisions. */
  private static void pause(long milliseconds) {
    try {
      Thread.sleep(ThreadLocalRandom.current().nextLong(milliseconds / 2, milliseconds + 1));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt(); // the next call throws
    }
  }
}
