import com.atomikos.icatch.jta.UserTransactionManager;
import com.atomikos.jdbc.AtomikosDataSourceBean;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.postgresql.xa.PGXADataSource;

/** Atomikos with recovery, and with its log in the current directory. */
final class Atomikos implements Worker.Line {
  private int pools;

  @Override
  public Worker.Transfer connect(Worker.Target target) throws Exception {
    System.setProperty("com.atomikos.icatch.tm_unique_name", Worker.NODE_NAME);
    DataSource a = openPool(target.urlA(), target.poolSize());
    DataSource b = openPool(target.urlB(), target.poolSize());
    UserTransactionManager manager = new UserTransactionManager();
    manager.init();
    return Worker.newJtaTransfer(manager, a, b);
  }

  private DataSource openPool(String url, int size) throws SQLException {
    PGXADataSource driver = new PGXADataSource();
    driver.setUrl(url);
    AtomikosDataSourceBean pool = new AtomikosDataSourceBean();
    pool.setUniqueResourceName("pool" + pools++);
    pool.setXaDataSource(driver);
    pool.setPoolSize(size);
    pool.init();
    return pool;
  }
}
