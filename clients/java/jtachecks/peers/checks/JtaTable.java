package checks;

import jakarta.transaction.Synchronization;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.TransactionSynchronizationRegistry;
import jakarta.transaction.UserTransaction;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.ConcurrentLinkedQueue;
import javax.sql.DataSource;
import javax.transaction.xa.XAResource;

/** Runs one row of jta.txt, which explains the steps. */
final class JtaTable {
  /** A transaction manager with a DataSource for each bank. */
  record Product(String name, TransactionManager manager, UserTransaction user,
      TransactionSynchronizationRegistry registry, DataSource a, DataSource b) {}

  private static final List<String> STATUS = List.of("ACTIVE", "MARKED_ROLLBACK", "PREPARED",
      "COMMITTED", "ROLLEDBACK", "UNKNOWN", "NO_TRANSACTION", "PREPARING", "COMMITTING",
      "ROLLING_BACK");

  private final Product product;
  private final TransactionManager manager;
  private final TransactionSynchronizationRegistry registry;
  private final String entry = UUID.randomUUID().toString();
  private final Queue<String> events = new ConcurrentLinkedQueue<>();
  private Transaction kept;
  private Object key;
  private Connection connection;

  JtaTable(Product product) {
    this.product = product;
    this.manager = product.manager();
    this.registry = product.registry();
  }

  String run(String steps) throws Exception {
    runOnNewThread(steps.split(" "));
    events.add("[" + Checks.where(entry) + "]");
    return String.join(" ", events);
  }

  private void runOnNewThread(String... steps) throws InterruptedException {
    Thread thread = new Thread(() -> List.of(steps).forEach(this::attempt));
    thread.start();
    thread.join();
  }

  private void attempt(String step) {
    try {
      String[] parts = step.split(":", 2);
      execute(parts[0], parts.length == 2 ? parts[1] : "");
    } catch (SQLException e) {
      events.add("SQLException");
    } catch (IllegalStateException e) {
      events.add("IllegalStateException");
    } catch (Exception e) {
      events.add(e.getClass().getSimpleName()
          + (e.getCause() instanceof ArithmeticException ? "(thrown)" : ""));
    }
  }

  private void execute(String step, String argument) throws Exception {
    switch (step) {
      case "begin" -> manager.begin();
      case "commit" -> manager.commit();
      case "rollback" -> manager.rollback();
      case "mark" -> manager.setRollbackOnly();
      case "status" -> events.add(STATUS.get(manager.getStatus()));
      case "timeout" -> manager.setTransactionTimeout(Integer.parseInt(argument));
      case "keep" -> kept = manager.getTransaction();
      case "suspend" -> kept = manager.suspend();
      case "resume" -> manager.resume(kept);
      case "foreign" -> kept = stub(Transaction.class);
      case "user.begin" -> product.user().begin();
      case "user.commit" -> product.user().commit();
      case "user.rollback" -> product.user().rollback();
      case "user.mark" -> product.user().setRollbackOnly();
      case "user.status" -> events.add(STATUS.get(product.user().getStatus()));
      case "tx.commit" -> kept.commit();
      case "tx.rollback" -> kept.rollback();
      case "tx.mark" -> kept.setRollbackOnly();
      case "tx.status" -> events.add(kept == null ? "null" : STATUS.get(kept.getStatus()));
      case "tx.equals" -> events.add("" + kept.equals(manager.getTransaction()));
      case "tx.sync" -> kept.registerSynchronization(listen(argument));
      case "tx.enlist" -> events.add("" + kept.enlistResource(stub(XAResource.class)));
      case "tx.delist" ->
          events.add("" + kept.delistResource(stub(XAResource.class), XAResource.TMSUCCESS));
      case "sync" -> manager.getTransaction().registerSynchronization(listen(argument));
      case "interposed" -> registry.registerInterposedSynchronization(listen(argument));
      case "registry.mark" -> registry.setRollbackOnly();
      case "registry.marked" -> events.add("" + registry.getRollbackOnly());
      case "registry.status" -> events.add(STATUS.get(registry.getTransactionStatus()));
      case "put" -> registry.putResource("key", argument.isEmpty() ? null : argument);
      case "put-null-key" -> registry.putResource(null, "value");
      case "get" -> events.add("" + registry.getResource("key"));
      case "key" -> compareKey(registry.getTransactionKey());
      case "a" -> send(product.a(), "INSERT INTO ledger VALUES ('ID')");
      case "b" -> send(product.b(), "INSERT INTO ledger VALUES ('ID')");
      case "read-a" -> send(product.a(), "SELECT 1 / count(*) FROM ledger WHERE transfer = 'ID'");
      case "veto-b" -> send(product.b(),
          "INSERT INTO acct VALUES ('ID', 0); UPDATE acct SET bal = 200000 WHERE id = 'ID'");
      case "error-b" -> send(product.b(), "SELECT 1 / 0");
      case "connect" -> connection = product.a().getConnection();
      case "connection.write" -> Checks.write(connection, entry);
      case "connection.commit" -> connection.commit();
      case "connection.close" -> connection.close();
      case "thread" -> runOnNewThread(argument.split(","));
      case "expire" -> awaitTimeout();
      default -> throw new UnsupportedOperationException(step);
    }
  }

  private void compareKey(Object next) {
    events.add(next == null ? "null" : next.equals(key) ? "same" : "new");
    key = next;
  }

  /** JTA has no event for a timeout. Narayana passes through ROLLING_BACK. */
  private void awaitTimeout() throws Exception {
    while (List.of("ACTIVE", "ROLLING_BACK").contains(STATUS.get(manager.getStatus()))) {
      Thread.sleep(20);
    }
  }

  private void send(DataSource bank, String sql) throws SQLException {
    try (Connection at = bank.getConnection(); Statement statement = at.createStatement()) {
      statement.execute(sql.replace("ID", entry));
    }
  }

  private Synchronization listen(String description) {
    String[] parts = (description + "//").split("/", -1);
    return new Synchronization() {
      @Override
      public void beforeCompletion() {
        react(parts[0] + ".before", parts[1]);
      }

      @Override
      public void afterCompletion(int status) {
        react(parts[0] + "." + STATUS.get(status), parts[2]);
      }
    };
  }

  private void react(String event, String steps) {
    events.add(event);
    if (steps.equals("throw")) {
      throw new ArithmeticException();
    } else if (!steps.isEmpty()) {
      List.of(steps.split(",")).forEach(this::attempt);
    }
  }

  private static <T> T stub(Class<T> type) {
    return type.cast(Proxy.newProxyInstance(JtaTable.class.getClassLoader(), new Class<?>[] {type},
        (proxy, method, args) -> switch (method.getReturnType().getName()) {
          case "int" -> 0;
          case "boolean" -> args[0] == proxy;
          default -> null;
        }));
  }
}
