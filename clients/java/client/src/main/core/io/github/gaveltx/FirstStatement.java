package io.github.gaveltx;

import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.regex.Pattern;

/**
 * Sends the opening of a branch, or its late tag, in one round trip with the program's next
 * prepared statement. JDBC has no pipeline, so this class records the parameters, and sets them
 * again on a combined statement that has both texts. The combined statement holds the results until
 * the program's statement runs again or is closed. It is not used if a wrapper or an agent may read
 * the text.
 */
final class FirstStatement {
  private static final Pattern QUERY =
      Pattern.compile("\\s*(?:SELECT|INSERT|UPDATE|DELETE|WITH)\\b", Pattern.CASE_INSENSITIVE);
  /** The program cannot change such a value after it has set it. */
  private static final Set<Class<?>> IMMUTABLE = Set.of(String.class, Boolean.class, Short.class,
      Integer.class, Long.class, Float.class, Double.class, BigDecimal.class, UUID.class,
      Instant.class, LocalDate.class, LocalDateTime.class, OffsetDateTime.class);
  private static final Set<String> RUNNING = Set.of("execute", "executeQuery", "executeUpdate");
  private static final Set<String> ABOUT_RESULTS = Set.of("getResultSet", "getUpdateCount",
      "getLargeUpdateCount", "getMoreResults", "getWarnings", "clearWarnings", "cancel");

  private record Parameter(Method setter, Object[] args) {}

  private final PreparedStatement original;
  private final String text;
  private final List<Parameter> parameters = new ArrayList<>();
  /** Another thread may cancel it. */
  private volatile PreparedStatement combined;

  FirstStatement(PreparedStatement original, String text) {
    this.original = original;
    this.text = text;
  }

  /** Takes the arguments of prepareStatement. Hibernate names the default type of the results. */
  static boolean canCombine(Object[] args) {
    boolean hasDefaults = args.length == 1 || args.length == 3
        && args[1].equals(ResultSet.TYPE_FORWARD_ONLY)
        && args[2].equals(ResultSet.CONCUR_READ_ONLY);
    return hasDefaults && isQuery((String) args[0]);
  }

  /** Reports whether a text is one statement that takes the snapshot, and cannot commit. */
  static boolean isQuery(String text) {
    return text.indexOf(';') < 0 && QUERY.matcher(text).lookingAt();
  }

  /** Reports whether a call sets a parameter in a way that can be repeated. */
  static boolean canRecord(Method method, Object[] args) {
    return method.getDeclaringClass() == PreparedStatement.class && args != null
        && (args.length == 2 || args[2] instanceof Integer)
        && (args[1] == null || IMMUTABLE.contains(args[1].getClass()));
  }

  void record(Method setter, Object[] args) {
    parameters.add(new Parameter(setter, args));
  }

  /** A fetch size would also apply to the opening. */
  boolean canRun(Method method, Object[] args) throws SQLException {
    return args == null && RUNNING.contains(method.getName()) && !original.isClosed()
        && original.getFetchSize() == 0;
  }

  /** Runs the opening, whose semicolons all separate statements, and then the program's method. */
  Object run(Connection connection, Bound opening, String method) throws SQLException {
    PreparedStatement statement = connection.prepareStatement(opening.text() + ";" + text);
    combined = statement;
    statement.setQueryTimeout(original.getQueryTimeout());
    opening.bindTo(statement);
    for (Parameter parameter : parameters) {
      Object[] args = parameter.args().clone();
      args[0] = (Integer) args[0] + opening.values().size();
      Guard.callTarget(statement, parameter.setter(), args);
    }
    statement.execute();
    for (int at = 0; (at = opening.text().indexOf(';', at + 1)) >= 0; ) {
      statement.getMoreResults();
    }
    boolean hasRows = statement.getMoreResults();
    if (method.equals("execute")) {
      return hasRows;
    }
    if (hasRows != method.equals("executeQuery")) { // These are the errors of pgjdbc.
      throw hasRows
          ? new SQLException("A result was returned when none was expected.", "0100E")
          : new SQLException("No results were returned by the query.", "02000");
    }
    return hasRows ? statement.getResultSet() : (Object) statement.getUpdateCount();
  }

  boolean hasRun() {
    return combined != null;
  }

  /** Returns the statement that gets a call of the program. */
  PreparedStatement route(String method) throws SQLException {
    PreparedStatement current = combined;
    if (current != null && (method.equals("close") || method.startsWith("execute"))) {
      combined = null;
      current.close();
    }
    return current != null && ABOUT_RESULTS.contains(method) ? current : original;
  }
}
