package checks;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.UUID;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.TestMethodOrder;

/** The base of the tests that need servers. integration/clients starts those, and runs JUnit. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@TestMethodOrder(MethodOrderer.MethodName.class)
abstract class Checks {
  static final String A = System.getenv("JDBC_A");
  static final String B = System.getenv("JDBC_B");

  /** Each check writes this into the ledgers. */
  String entry;

  @BeforeEach
  final void chooseEntry() {
    entry = UUID.randomUUID().toString();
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
