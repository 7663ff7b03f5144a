package example;

import io.github.gaveltx.Gavel;
import io.github.gaveltx.HeuristicException;
import io.github.gaveltx.InDoubtException;
import io.github.gaveltx.Options;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/** Moves money between two databases in one transaction, with JDBC. See examples/java/README.md to run it. */
public final class TransferJdbc {
  static void transfer(Gavel gavel, Connection a, Connection b, String from, String to, long amount) throws SQLException {
    gavel.transaction(Options.over("bank_a", "bank_b"), tx -> {
      add(tx.join("bank_a", a), from, -amount);
      add(tx.join("bank_b", b), to, amount);
      return null;
    });
  }

  static void add(Connection connection, String account, long amount) throws SQLException {
    try (PreparedStatement update = connection.prepareStatement("UPDATE acct SET bal = bal + ? WHERE id = ?")) {
      update.setLong(1, amount);
      update.setString(2, account);
      if (update.executeUpdate() != 1) throw new SQLException("there is no account " + account);
    }
  }

  public static void main(String[] args) {
    Gavel gavel = Gavel.connect(); // The address comes from GAVEL_URL.
    try (Connection a = DriverManager.getConnection(System.getenv("JDBC_A"));
        Connection b = DriverManager.getConnection(System.getenv("JDBC_B"))) {
      transfer(gavel, a, b, args[0], args[1], Long.parseLong(args[2]));
      System.out.println("moved " + args[2] + " from " + args[0] + " to " + args[1]);
    } catch (InDoubtException | HeuristicException e) {
      System.err.println(e.getMessage());
      System.exit(5);
    } catch (SQLException e) {
      System.err.println("not moved: " + e.getMessage());
      System.exit(1);
    }
  }
}
