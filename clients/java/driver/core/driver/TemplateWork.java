package driver;

import java.sql.Connection;
import java.util.Map;
import java.util.TreeMap;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** JdbcTemplate at each bank. */
public class TemplateWork implements Work {
  private final Map<String, ? extends DataSource> banks;

  public TemplateWork(Map<String, ? extends DataSource> banks) {
    this.banks = banks;
  }

  /** Spring rolls back only for unchecked exceptions. */
  public static Object run(Library.Body body, Work work) {
    try {
      body.run(work);
      return null;
    } catch (RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new IllegalStateException(e);
    }
  }

  private JdbcWork connections() {
    Map<String, Connection> connections = new TreeMap<>();
    banks.forEach((name, bank) -> {
      connections.put(name, DataSourceUtils.getConnection(bank));
      DataSourceUtils.releaseConnection(connections.get(name), bank);
    });
    return new JdbcWork(connections);
  }

  @Override
  public void add(String at, String account, int amount) {
    new JdbcTemplate(banks.get(at)).update(JdbcWork.ADD, amount, account);
  }

  @Override
  public void sql(String at, String text) {
    new JdbcTemplate(banks.get(at)).execute(text);
  }

  @Override
  public void commit(String at) throws Exception {
    connections().commit(at);
  }

  @Override
  public void rollback(String at) throws Exception {
    connections().rollback(at);
  }

  @Override
  public void nested(String at, Library.Body body) throws Exception {
    connections().nested(at, ignored -> body.run(this));
  }

  @Override
  public Work forOtherThread() {
    return connections();
  }

  @Override
  public void hook(boolean beforeCommit, Library.Body body) {
    TransactionSynchronizationManager.registerSynchronization(new Hook(beforeCommit, body, this));
  }

  private record Hook(boolean before, Library.Body body, Work work)
      implements TransactionSynchronization {
    @Override
    public void beforeCommit(boolean readOnly) {
      if (before) {
        run(body, work);
      }
    }

    @Override
    public void afterCommit() {
      if (!before) {
        run(body, work);
      }
    }
  }
}
