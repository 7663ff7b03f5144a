package checks;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Comparator;
import java.util.UUID;

/**
 * Checks what only Java has, with the servers of integration/clients. Each public method of a
 * subclass is one check.
 */
public abstract class Checks {
  static final String A = System.getenv("JDBC_A");
  static final String B = System.getenv("JDBC_B");

  /** Each check writes this into the ledgers. */
  String entry;

  /** Runs the classes of this package that the arguments name. */
  public static void main(String[] args) throws Exception {
    int failures = 0;
    try {
      for (String name : args) {
        Class<? extends Checks> type = Class.forName("checks." + name).asSubclass(Checks.class);
        failures += type.getDeclaredConstructor().newInstance().runAll();
      }
    } catch (InvocationTargetException e) { // The threads of a library may keep the JVM alive.
      failures++;
      e.printStackTrace();
    }
    System.exit(failures == 0 ? 0 : 1);
  }

  final int runAll() throws IllegalAccessException {
    int failures = 0;
    Method[] methods = getClass().getDeclaredMethods();
    Arrays.sort(methods, Comparator.comparing(Method::getName));
    for (Method check : methods) {
      if (!Modifier.isPublic(check.getModifiers())) {
        continue;
      }
      entry = UUID.randomUUID().toString();
      try {
        check.invoke(this);
        System.out.println("ok " + check.getName());
      } catch (InvocationTargetException e) {
        failures++;
        System.out.println("FAIL " + check.getName());
        e.getCause().printStackTrace(System.out);
      }
    }
    return failures;
  }

  static int write(Connection connection, String entry) throws SQLException {
    return run(connection, "INSERT INTO public.ledger VALUES (?)", entry);
  }

  private static int run(Connection connection, String sql, String entry) throws SQLException {
    try (PreparedStatement statement = connection.prepareStatement(sql)) {
      statement.setString(1, entry);
      return statement.executeUpdate();
    }
  }

  /** Returns the banks at which an entry is committed, such as "ab". It removes the entry. */
  static String where(String entry) throws SQLException {
    try (Connection a = DriverManager.getConnection(A);
        Connection b = DriverManager.getConnection(B)) {
      String delete = "DELETE FROM ledger WHERE transfer = ?";
      return "a".repeat(run(a, delete, entry)) + "b".repeat(run(b, delete, entry));
    }
  }
}
