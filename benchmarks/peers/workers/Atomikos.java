import com.atomikos.icatch.jta.UserTransactionManager;
import com.atomikos.jdbc.AtomikosDataSourceBean;
import com.mysql.cj.jdbc.MysqlXADataSource;
import java.sql.SQLException;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.mariadb.jdbc.MariaDbDataSource;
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

  private static XADataSource newDriver(String url) throws SQLException {
    if (url.startsWith("jdbc:mariadb:")) return new MariaDbDataSource(url);
    if (url.startsWith("jdbc:mysql:")) {
      MysqlXADataSource driver = new MysqlXADataSource();
      driver.setUrl(url);
      return driver;
    }
    PGXADataSource driver = new PGXADataSource();
    driver.setUrl(url);
    return driver;
  }

  private DataSource openPool(String url, int size) throws SQLException {
    AtomikosDataSourceBean pool = new AtomikosDataSourceBean();
    pool.setUniqueResourceName("pool" + pools++);
    pool.setXaDataSource(newDriver(url));
    pool.setPoolSize(size);
    pool.init();
    return pool;
  }
}
