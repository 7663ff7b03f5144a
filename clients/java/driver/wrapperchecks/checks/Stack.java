package checks;

import com.alibaba.druid.pool.DruidDataSource;
import com.mchange.v2.c3p0.ComboPooledDataSource;
import com.p6spy.engine.spy.P6DataSource;
import com.zaxxer.hikari.HikariDataSource;
import io.agroal.api.AgroalDataSource;
import io.agroal.api.configuration.AgroalConnectionPoolConfiguration.ConnectionValidator;
import io.agroal.api.configuration.supplier.AgroalDataSourceConfigurationSupplier;
import java.sql.SQLException;
import java.time.Duration;
import javax.sql.DataSource;
import net.ttddyy.dsproxy.support.ProxyDataSourceBuilder;
import org.apache.commons.dbcp2.BasicDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;

/** The common pools and wrappers. Each pool has one connection, so a leak fails the next use. */
enum Stack {
  HIKARI, DRUID_WALL, DBCP, TOMCAT, C3P0, AGROAL, AWS, P6SPY, DATASOURCE_PROXY, SPRING_LAZY;

  private static final Duration WAIT = Duration.ofSeconds(30);

  /** The pools that would lend a closed connection test it first, as the guide requires. */
  DataSource open(String url) throws SQLException {
    return switch (this) {
      case HIKARI -> {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(url);
        pool.setMaximumPoolSize(1);
        yield pool;
      }
      case DRUID_WALL -> {
        DruidDataSource pool = new DruidDataSource();
        pool.setUrl(url);
        pool.setMaxActive(1);
        pool.setMaxWait(WAIT.toMillis());
        pool.setFilters("stat,wall");
        yield pool;
      }
      case DBCP -> {
        BasicDataSource pool = new BasicDataSource();
        pool.setUrl(url);
        pool.setMaxTotal(1);
        pool.setMaxWait(WAIT);
        yield pool;
      }
      case TOMCAT -> {
        var pool = new org.apache.tomcat.jdbc.pool.DataSource();
        pool.setUrl(url);
        pool.setMaxActive(1);
        pool.setTestOnBorrow(true);
        pool.setValidationInterval(0);
        yield pool;
      }
      case C3P0 -> {
        ComboPooledDataSource pool = new ComboPooledDataSource();
        pool.setJdbcUrl(url);
        pool.setMinPoolSize(1);
        pool.setMaxPoolSize(1);
        pool.setCheckoutTimeout((int) WAIT.toMillis());
        pool.setTestConnectionOnCheckout(true);
        yield pool;
      }
      case AGROAL -> AgroalDataSource.from(new AgroalDataSourceConfigurationSupplier()
          .connectionPoolConfiguration(pool -> pool.maxSize(1).acquisitionTimeout(WAIT)
              .validateOnBorrow(true).connectionValidator(ConnectionValidator.defaultValidator())
              .connectionFactoryConfiguration(factory -> factory.jdbcUrl(url))));
      // The default plugins would look for the other hosts of a cluster.
      case AWS -> HIKARI.open(url.replace("jdbc:", "jdbc:aws-wrapper:")
          + "&wrapperPlugins=executionTime&enableTelemetry=false");
      case P6SPY -> new P6DataSource(HIKARI.open(url));
      case DATASOURCE_PROXY -> ProxyDataSourceBuilder.create(HIKARI.open(url)).countQuery().build();
      case SPRING_LAZY -> new LazyConnectionDataSourceProxy(HIKARI.open(url));
    };
  }
}
