import io.github.gaveltx.AbortedException;
import io.github.gaveltx.RefusedException;
import jakarta.transaction.RollbackException;
import jakarta.transaction.TransactionManager;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import javax.sql.DataSource;

/** The worker for Java. The comment of ../main.go has the protocol. */
final class Worker {
  /** Identifies a peer's branches. The name is the same after a restart on the same log. */
  static final String NODE_NAME = Path.of("").toAbsolutePath().getFileName().toString();

  private static final ExecutorService THREADS = Executors.newCachedThreadPool();

  /** The arguments of a connect command. */
  record Target(String urlA, String urlB, String coordinators, int poolSize, String nameB) {}

  interface Line {
    Transfer connect(Target target) throws Exception;
  }

  interface Transfer {
    void run(int account, int databases) throws Exception;
  }

  public static void main(String[] args) {
    // The threads of the pools would keep the process alive.
    try {
      serve(switch (args[0]) {
        case "atomikos" -> new Atomikos();
        case "narayana" -> new Narayana(false);
        case "narayana-journal" -> new Narayana(true);
        case "gavel" -> GavelLines::connectClient;
        case "gavel-jta" -> GavelLines::connectJta;
        case "gavel-spring" -> GavelLines::connectSpring;
        case "gavel-group" -> GavelLines::connectGroup;
        default -> throw new IllegalArgumentException("unknown line " + args[0]);
      });
      Runtime.getRuntime().halt(0);
    } catch (Throwable e) {
      e.printStackTrace();
      Runtime.getRuntime().halt(1);
    }
  }

  private static void serve(Line line) throws Exception {
    Transfer transfer = null;
    for (Scanner commands = new Scanner(System.in); commands.hasNextLine(); ) {
      String[] words = commands.nextLine().split(" ");
      if (words[0].equals("connect")) {
        transfer = line.connect(new Target("jdbc:" + words[1], "jdbc:" + words[2],
            "http://" + words[4].replace(",", ",http://"), Integer.parseInt(words[5]), words[6]));
        System.out.println("= ok");
      } else if (words[0].equals("start")) {
        start(transfer, words[1], Integer.parseInt(words[2]), Integer.parseInt(words[3]));
      } else {
        runCallers(transfer, Integer.parseInt(words[1]), Double.parseDouble(words[2]), Integer.parseInt(words[3]),
            words[words.length - 1].equals("hot"));
      }
    }
  }

  private static void start(Transfer transfer, String id, int account, int databases) {
    THREADS.execute(() -> {
      String outcome = "committed";
      try {
        transfer.run(account, databases);
      } catch (AbortedException | RefusedException | RollbackException e) {
        outcome = "rolled-back " + e;
      } catch (Exception e) {
        outcome = "unknown " + e;
      }
      System.out.println("= " + id + " " + outcome.replace('\n', ' '));
    });
  }

  private static void runCallers(Transfer transfer, int count, double seconds, int databases, boolean isHot)
      throws Exception {
    long start = System.nanoTime();
    List<Callable<Integer>> callers = new ArrayList<>();
    for (int i = 0; i < count; i++) {
      int firstAccount = i * 100;
      callers.add(() -> {
        int transfers = 0;
        do {
          transfer.run(isHot ? 0 : firstAccount + 2 * ThreadLocalRandom.current().nextInt(50), databases);
          transfers++;
        } while (System.nanoTime() - start < seconds * 1e9);
        return transfers;
      });
    }
    int total = 0;
    for (Future<Integer> caller : THREADS.invokeAll(callers)) total += caller.get();
    System.out.println("= " + total + " " + (System.nanoTime() - start) / 1e9);
  }

  static void add(Connection connection, int account, long amount) throws SQLException {
    try (PreparedStatement update = connection.prepareStatement("UPDATE acct SET bal = bal + ? WHERE id = ?")) {
      update.setLong(1, amount);
      update.setInt(2, account);
      update.executeUpdate();
    }
  }

  /** Returns the transfer that all JTA managers run. */
  static Transfer newJtaTransfer(TransactionManager manager, DataSource a, DataSource b) {
    return (account, databases) -> {
      manager.begin();
      try {
        try (Connection connection = a.getConnection()) {
          add(connection, account, -1);
          if (databases == 1) add(connection, account + 1, 1);
        }
        if (databases == 2) {
          try (Connection connection = b.getConnection()) {
            add(connection, account + 1, 1);
          }
        }
      } catch (SQLException | RuntimeException e) {
        manager.rollback();
        throw e;
      }
      manager.commit();
    };
  }
}
