package driver;

import io.github.gaveltx.Transaction;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedDeque;

/**
 * The client with connections that the program keeps, each in a tracing wrapper. No pool cleans up
 * after the client, or closes what a late statement uses.
 */
public final class BareLibrary extends JdbcLibrary {
  private final Settings settings;
  private final Deque<Map<String, Connection>> idle = new ConcurrentLinkedDeque<>();
  private final ThreadLocal<Map<String, Connection>> current = new ThreadLocal<>();

  public BareLibrary(Settings settings) {
    super(settings);
    this.settings = settings;
  }

  private Map<String, Connection> take() throws SQLException {
    Map<String, Connection> kept = idle.poll();
    Map<String, Connection> connections = kept == null ? new HashMap<>() : kept;
    for (String bank : Settings.BANKS) {
      if (!connections.containsKey(bank) || connections.get(bank).isClosed()) {
        connections.put(bank, traced(DriverManager.getConnection(settings.jdbcUrl(bank))));
      }
    }
    return connections;
  }

  private static Connection traced(Connection target) {
    return (Connection) Proxy.newProxyInstance(BareLibrary.class.getClassLoader(),
        new Class<?>[] {Connection.class}, (proxy, method, args) -> {
          try {
            return method.invoke(target, args);
          } catch (InvocationTargetException e) {
            throw e.getCause();
          }
        });
  }

  @Override
  public void transaction(Step step, Body body) throws Exception {
    current.set(take());
    try {
      super.transaction(step, body);
    } finally {
      idle.push(current.get());
    }
  }

  @Override
  Connection join(Transaction tx, String bank) throws SQLException {
    return tx.join(bank, current.get().get(bank));
  }

  @Override
  public void autocommit(String at, String text) throws Exception {
    local(at, work -> work.sql(at, text));
  }

  /** It relies on autocommit, which the client must have switched on again. */
  @Override
  public void local(String at, Body body) throws Exception {
    Map<String, Connection> connections = take();
    try {
      body.run(new JdbcWork(connections));
    } finally {
      idle.push(connections);
    }
  }
}
