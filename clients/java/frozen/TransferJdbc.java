import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;

/**
 * Moves money between two databases as one transaction, with JDBC.
 *
 * <pre>
 *   apt install default-jdk-headless libpostgresql-jdbc-java libjackson2-databind-java libspring-jdbc-java
 *   export CLASSPATH="/usr/share/java/*:build"
 *   javac -d build *.java
 *   GAVEL_URL=http://127.0.0.1:7441 JDBC_A=jdbc:postgresql://… JDBC_B=jdbc:postgresql://… java TransferJdbc alice bob 30
 * </pre>
 *
 * The coordinator knows the databases as bank_a and bank_b. Each has a table
 * {@code CREATE TABLE acct (id text PRIMARY KEY, bal bigint NOT NULL CHECK (bal >= 0))}.
 *
 * <p>Exit: 0 moved, 1 not moved, 5 not known yet: gavel tx show ID tells it later.
 */
@SuppressWarnings("deprecation")
public final class TransferJdbc {
  static void transfer(Gavel gavel, Connection a, Connection b, String from, String to, long amount) throws SQLException {
    try (Gavel.Transaction tx = gavel.begin(Duration.ofSeconds(30), "bank_a", "bank_b")) {
      tx.join("bank_a", a);
      tx.join("bank_b", b);
      add(a, from, -amount);
      add(b, to, amount);
      tx.commit();
    }
  }

  static void add(Connection connection, String account, long amount) throws SQLException {
    try (PreparedStatement update = connection.prepareStatement("UPDATE acct SET bal = bal + ? WHERE id = ?")) {
      update.setLong(1, amount);
      update.setString(2, account);
      if (update.executeUpdate() != 1) throw new SQLException("there is no account " + account);
    }
  }

  public static void main(String[] args) {
    Gavel gavel = new Gavel(System.getenv("GAVEL_URL").split(","));
    try (Connection a = DriverManager.getConnection(System.getenv("JDBC_A"));
        Connection b = DriverManager.getConnection(System.getenv("JDBC_B"))) {
      transfer(gavel, a, b, args[0], args[1], Long.parseLong(args[2]));
      System.out.println("moved " + args[2] + " from " + args[0] + " to " + args[1]);
    } catch (Gavel.InDoubtException e) {
      System.err.println(e.getMessage());
      System.exit(5);
    } catch (SQLException e) {
      System.err.println("not moved: " + e.getMessage());
      System.exit(1);
    }
  }
}
