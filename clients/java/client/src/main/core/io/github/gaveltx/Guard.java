package io.github.gaveltx;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Array;
import java.sql.CallableStatement;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.Pattern;

/**
 * Stands in front of a joined connection, and of every JDBC object that leads back to it. It
 * belongs to one branch, so it refuses late statements even when the pool has lent the connection
 * to the next transaction.
 */
final class Guard implements InvocationHandler {
  private static final Set<Class<?>> GUARDED = Set.of(Statement.class, PreparedStatement.class,
      CallableStatement.class, ResultSet.class, DatabaseMetaData.class);

  /** Methods that send a statement, in addition to those whose names begin with "execute". */
  private static final Set<String> SENDING = Set.of("setSavepoint", "releaseSavepoint", "rollback",
      "setSchema", "setCatalog", "insertRow", "updateRow", "deleteRow", "refreshRow");

  /** These send nothing that a barrier would change. A cursor has its snapshot already. */
  private static final Set<String> WITHOUT_BARRIER =
      Set.of("setSavepoint", "releaseSavepoint", "rollback", "next");

  /** These neither reach the server nor return an unguarded object that can. */
  private static final Set<String> LOCAL = Set.of("prepareStatement", "createStatement", "close",
      "isClosed", "cancel", "getQueryTimeout", "setQueryTimeout");

  /** Matches the methods with which a program may clean its session up. */
  private static final Pattern MAY_CHANGE_SESSION =
      Pattern.compile("execute|prepare|createStatement|set(?!Savepoint)");

  private static final Pattern SETTING = Effects.compile("set_config|:=|^\\s*SET\\b");

  /** The JTA module sets this client info after a join. It never reaches the driver. */
  private static final String FRAMEWORK = "io.github.gaveltx.framework";

  private final Transaction transaction;
  private final Branch branch;
  /** It is null for the outer block. */
  private final Loan loan;
  private final Object target;
  /** The guarded object that has made this one, or null. */
  private final Object parent;
  /** The text of a prepared statement, or null. */
  private final String text;
  /** The texts of a statement's batch. */
  private final List<String> batch = new ArrayList<>();
  /** It is set for a prepared statement that can carry the opening or the tag of the branch. */
  private FirstStatement first;
  /** The statement has not run yet, and {@link #first} has all its parameters and settings. */
  private boolean isRecording;
  /** It is null if parameters did not matter when the object was made. */
  private Sender sender;

  private Guard(Branch branch, Loan loan, Object target, Object parent, String text) {
    this.transaction = branch.transaction;
    this.branch = branch;
    this.loan = loan;
    this.target = target;
    this.parent = parent;
    this.text = text;
  }

  static Connection wrap(Branch branch, Connection connection) {
    return (Connection) new Guard(branch, null, connection, null, null).newProxy(Connection.class);
  }

  static Connection wrap(Branch branch, Loan loan) {
    Guard guard = new Guard(branch, loan, branch.connection, null, null);
    return (Connection) guard.newProxy(Connection.class);
  }

  static Branch findBranch(Connection joined) {
    if (Proxy.isProxyClass(joined.getClass())
        && Proxy.getInvocationHandler(joined) instanceof Guard guard) {
      return guard.branch;
    }
    throw new IllegalArgumentException("the connection must be a result of join");
  }

  private Object newProxy(Class<?> type) {
    return Proxy.newProxyInstance(Guard.class.getClassLoader(), new Class<?>[] {type}, this);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws SQLException {
    String name = method.getName();
    if (method.getDeclaringClass() == Object.class) {
      return name.equals("equals") ? proxy == args[0] : callTarget(method, args);
    }
    if (name.equals("unwrap") && ((Class<?>) args[0]).isInstance(proxy)) {
      return proxy;
    }
    if (name.equals("unwrap") && branch.hasBarrier()) {
      throw new RefusedException("global isolation must see every statement, and unwrap would "
          + "bypass it: use the interfaces of JDBC, or set the global isolation to none");
    }
    if (method.getReturnType() == Connection.class) {
      return loan == null ? branch.guarded : loan.front();
    }
    if (name.equals("getStatement") && parent instanceof Statement) {
      return parent;
    }
    return target instanceof Connection
        ? onConnection(proxy, method, args)
        : forwardCall(proxy, method, args);
  }

  private Object onConnection(Object proxy, Method method, Object[] args) throws SQLException {
    switch (method.getName()) {
      case "close", "clearWarnings", "getWarnings":
        return null; // The transaction gives the connection back, with its warnings.
      case "isClosed":
        return !transaction.isOpen();
      case "getAutoCommit":
        return false;
      case "setAutoCommit":
        if ((Boolean) args[0]) {
          transaction.refuseCommit(branch.slot.resource());
        }
        return null;
      case "setReadOnly":
        if (loan == null) {
          break;
        }
        loan.helper().isReadOnly = (Boolean) args[0];
        return null;
      case "isReadOnly":
        if (loan != null && loan.helper().isReadOnly) {
          return true;
        }
        break;
      case "setClientInfo":
        if (!FRAMEWORK.equals(args[0])) {
          break;
        }
        branch.noteFramework();
        return null;
      case "commit":
        transaction.refuseCommit(branch.slot.resource());
        return null;
      case "rollback":
        if (args != null) {
          break;
        }
        transaction.rollBackEarly(branch.slot.resource());
        return null;
      default:
        break;
    }
    return forwardCall(proxy, method, args);
  }

  private Object forwardCall(Object proxy, Method method, Object[] args) throws SQLException {
    Object result;
    if (isSending(method.getName())) {
      result = sendStatement(method, args);
    } else {
      // Libraries still tidy up statements and results after the end.
      if (target instanceof Connection || target instanceof DatabaseMetaData) {
        checkOpen(method);
      }
      try {
        result = branch.isDeferred() || isRecording
            ? callAndRecord(method, args)
            : callTarget(method, args);
      } catch (SQLException e) {
        throw branch.noteError(e);
      }
      if (sender != null) {
        sender.record(method, args);
      }
      if (result instanceof ResultSet && method.getName().equals("getObject")) {
        branch.count(() -> null); // The driver has fetched the rows of a refcursor.
      } else if (method.getName().equals("isValid") && Boolean.FALSE.equals(result)) {
        // The driver hides the error, and may continue in a new session.
        branch.noteError(new SQLException("the connection was lost", "08003"));
      } else if (method.getName().equals("addBatch") && args != null) {
        batch.add((String) args[0]);
      } else if (method.getName().equals("clearBatch")) {
        batch.clear();
      }
    }
    Class<?> type = method.getReturnType();
    if (result == null || !GUARDED.contains(type)) {
      if (method.getName().equals("unwrap") || result instanceof ResultSet
          || result instanceof Array) {
        branch.ensureGuard();
        branch.ensureSettings(findHelper());
      }
      if (method.getName().equals("unwrap") && target instanceof Connection
          && findHelper() != null) {
        loan.noteUnwrap();
      }
      return result;
    }
    Guard guard = new Guard(branch, loan, result, proxy, textOf(method, args));
    if (guard.text != null && result instanceof PreparedStatement && (loan != null
        || branch.helpers.isActive() || SETTING.matcher(guard.text).find())) {
      guard.sender = new Sender();
    }
    if (type == PreparedStatement.class && branch.hasPrefix() && FirstStatement.canCombine(args)) {
      guard.first = new FirstStatement((PreparedStatement) result, guard.text);
      guard.isRecording = true;
    }
    return guard.newProxy(type);
  }

  /** Returns null for the outer block. */
  private Helper findHelper() {
    return loan == null ? null : loan.findSender();
  }

  private void checkOpen(Method method) throws GavelException {
    try {
      transaction.checkOpen();
    } catch (GavelException e) {
      noteRefusal(method);
      throw e;
    }
  }

  private void noteRefusal(Method method) {
    if (MAY_CHANGE_SESSION.matcher(method.getName()).lookingAt()) {
      branch.noteRefusal();
    }
  }

  private Object sendStatement(Method method, Object[] args) throws SQLException {
    AtomicBoolean isSent = new AtomicBoolean();
    Branch.Call<Object> send = () -> {
      isSent.set(true);
      return callTarget(method, args);
    };
    AtomicBoolean isCombined = new AtomicBoolean();
    Object result;
    try {
      if (!WITHOUT_BARRIER.contains(method.getName())) {
        branch.passBarrier();
      }
      List<String> texts = takeTexts(method, args);
      Sender.Texts call = describeCall(method, args, texts);
      if (args != null && args[0] instanceof Savepoint savepoint) {
        branch.helpers.endSavepoint(call.helper(), savepoint, method.getName().equals("rollback"));
      }
      result = branch.helpers.run(call, effects -> {
        Branch.Wrapper plan = branch.planCall(call, effects);
        isCombined.set(plan == null && isRecording && first.canRun(method, args));
        isRecording = false;
        return isCombined.get()
            ? branch.executeFirst(first, method.getName(), texts, send)
            : branch.execute(texts, plan, () -> branch.runCancellably(target, send));
      });
      if (result instanceof Savepoint savepoint) {
        branch.helpers.addSavepoint(call.helper(), savepoint);
      }
    } catch (SQLException e) {
      if (!isSent.get() && !(isCombined.get() && first.hasRun())) {
        noteRefusal(method);
      }
      throw e;
    }
    if (!branch.hasWritten && target instanceof Statement && hasChangedRows(result)) {
      branch.hasWritten = true;
    }
    return result;
  }

  private Sender.Texts describeCall(Method method, Object[] args, List<String> texts) {
    List<String> equivalent = switch (method.getName()) {
      case "next" -> List.of();
      case "setSchema" -> List.of("SET search_path");
      case "setCatalog" -> List.of("USE " + args[0]);
      case "insertRow", "updateRow", "deleteRow" -> List.of("UPDATE SET");
      case "setSavepoint", "releaseSavepoint" -> List.of("SAVEPOINT");
      case "rollback" -> List.of("ROLLBACK TO");
      default -> texts;
    };
    return new Sender.Texts(findHelper(), equivalent,
        sender == null ? List.of(Map.of()) : sender.takeRows(method));
  }

  private boolean hasChangedRows(Object result) throws SQLException {
    if (Boolean.FALSE.equals(result)) {
      return ((Statement) findTarget("getUpdateCount")).getUpdateCount() > 0;
    }
    return result instanceof Number count && count.longValue() > 0
        || result instanceof int[] counts && counts.length > 0 && counts[0] > 0;
  }

  private Object callAndRecord(Method method, Object[] args) throws SQLException {
    boolean isRecorded = isRecording && FirstStatement.canRecord(method, args);
    if (!isRecorded && !LOCAL.contains(method.getName())) {
      isRecording = false;
      branch.ensureOpen();
    }
    Object result = callTarget(method, args);
    if (isRecorded) {
      first.record(method, args);
    }
    return result;
  }

  /** Returns the texts that a call sends. An unknown one counts as a query. */
  private List<String> takeTexts(Method method, Object[] args) {
    if (!method.getName().endsWith("Batch") || text != null) {
      return List.of(Objects.requireNonNullElse(textOf(method, args), "SELECT"));
    }
    List<String> texts = List.copyOf(batch);
    batch.clear();
    return texts;
  }

  /** Returns the SQL that a call sends or prepares, or null if that is unknown. */
  private String textOf(Method method, Object[] args) {
    String name = method.getName();
    if (name.endsWith("Savepoint") || name.equals("rollback")) {
      return branch.savepointText(name);
    }
    if (!name.startsWith("execute") && !name.startsWith("prepare")) {
      return null;
    }
    return args != null && args[0] instanceof String sql ? sql : text;
  }

  private boolean isSending(String method) throws SQLException {
    return method.startsWith("execute") || SENDING.contains(method)
        || method.equals("next") && ((ResultSet) target).getFetchSize() > 0;
  }

  private Object findTarget(String method) throws SQLException {
    return first == null ? target : first.route(method);
  }

  private Object callTarget(Method method, Object[] args) throws SQLException {
    return callTarget(findTarget(method.getName()), method, args);
  }

  static Object callTarget(Object target, Method method, Object[] args) throws SQLException {
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      if (e.getCause() instanceof SQLException sql) {
        throw sql;
      } else if (e.getCause() instanceof RuntimeException unchecked) {
        throw unchecked;
      } else if (e.getCause() instanceof Error error) {
        throw error;
      }
      throw new SQLException(e.getCause());
    } catch (IllegalAccessException e) {
      throw new IllegalStateException(e);
    }
  }
}
