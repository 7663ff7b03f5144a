package io.github.gaveltx.spring;

import io.github.gaveltx.jta.EnlistingDataSource;
import io.github.gaveltx.jta.GavelJta;
import java.sql.Connection;
import java.sql.Statement;
import java.util.Objects;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.dao.InvalidDataAccessApiUsageException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Checks the connections that Spring binds to a transaction, as for JdbcTemplate and MyBatis.
 * A wrong connection is refused before its statement.
 */
final class BoundConnections {
  private final Settings settings;
  private final BeanFactory beans;
  private final ThreadBindings bindings = new ThreadBindings();

  BoundConnections(Settings settings, BeanFactory beans) {
    this.settings = settings;
    this.beans = beans;
  }

  void enterMethod(TransactionStatus method) {
    if (method.hasTransaction()) {
      bindings.watch(method, this::checkPool);
    }
  }

  /** Runs the commit or rollback of a method. Its hooks can still bind connections. */
  void leaveMethod(TransactionStatus method, Runnable completion) {
    try {
      completion.run();
    } finally {
      bindings.unwatch(method);
    }
  }

  private void checkPool(Object key, Object holder) {
    if (!(key instanceof DataSource pool) || !DataSources.isHidden(pool)
        || beans.getBean(GavelJta.class).getTransaction() == null || isIndependent(pool)) {
      return;
    }
    Connection connection = findConnection(holder);
    if (connection != null && !DataSources.wraps(connection, EnlistingDataSource.class)) {
      throw new InvalidDataAccessApiUsageException("a pool of type " + pool.getClass().getName()
          + " commits alone within this transaction: wrap it in GavelJta.dataSource(name, pool), "
          + "or declare it as a bean and list that bean in gavel.independent");
    }
  }

  /** Skips the holders of resources, which need no check and connect at their first use. */
  private static Connection findConnection(Object bound) {
    return bound instanceof ConnectionHolder holder && holder.getConnectionHandle() != null
        && !(bound instanceof OtherManagers.Holder)
        ? holder.getConnection()
        : null;
  }

  /** An independent template, factory or transaction manager also exempts its pool. */
  private boolean isIndependent(DataSource pool) {
    return settings.findIndependent(beans)
        .anyMatch(bean -> bean == pool || hasPool(new BeanWrapperImpl(bean), pool));
  }

  private static boolean hasPool(BeanWrapper bean, DataSource pool) {
    return Stream.of("dataSource", "jdbcOperations.dataSource")
        .anyMatch(path -> bean.isReadableProperty(path) && bean.getPropertyValue(path) == pool);
  }

  /** Wraps a connection of a bean that may be a router. Spring reuses it after a change of key. */
  Connection watchRoute(String bean, DataSource router, Connection connection) {
    ProxyFactory proxy = new ProxyFactory(Connection.class, new RouteWatch(bean, router));
    proxy.setTarget(connection);
    return (Connection) proxy.getProxy(getClass().getClassLoader());
  }

  private final class RouteWatch implements MethodInterceptor {
    private final String bean;
    private final DataSource router;
    /** The router's resource at the first statement. */
    private String first;

    RouteWatch(String bean, DataSource router) {
      this.bean = bean;
      this.router = router;
    }

    @Override
    public Object invoke(MethodInvocation call) throws Throwable {
      if (Statement.class.isAssignableFrom(call.getMethod().getReturnType())) {
        checkRoute(((ProxyMethodInvocation) call).getProxy());
      }
      return call.proceed();
    }

    private void checkRoute(Object connection) {
      String chosen;
      try {
        chosen = DataSources.findResource(router);
      } catch (RuntimeException noTarget) {
        return; // The key was cleared, and no other database was chosen.
      }
      first = first == null ? chosen : first;
      // A program that holds a connection itself expects the connection to keep its database.
      if (!Objects.equals(first, chosen) && TransactionSynchronizationManager.getResourceMap()
          .values().stream().anyMatch(holder -> findConnection(holder) == connection)) {
        throw new InvalidDataAccessApiUsageException("DataSource " + bean + " now routes to "
            + "another pool, but Spring keeps its connection to " + first + ": use a JdbcTemplate "
            + "or SqlSessionFactory for each database. For a primary and its standbys, name the "
            + "router in gavel.databases");
      }
    }
  }
}
