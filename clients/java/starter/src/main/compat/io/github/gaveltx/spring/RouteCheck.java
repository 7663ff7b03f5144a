package io.github.gaveltx.spring;

import javax.sql.DataSource;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.dao.InvalidDataAccessApiUsageException;

/**
 * Refuses a statement if a routing DataSource has switched to another database. A resource-local
 * session keeps its first connection, so it would write to the wrong shard.
 */
final class RouteCheck implements SessionEventListener {
  private static final long serialVersionUID = 1;

  private final transient DataSource source;
  /** It is null after the transaction, because Hibernate cannot remove a listener. */
  private transient SessionImplementor session;

  RouteCheck(DataSource source, SessionImplementor session) {
    this.source = source;
    this.session = session;
  }

  void stop() {
    session = null;
  }

  @Override
  public void jdbcPrepareStatementStart() {
    if (session == null) {
      return;
    }
    String chosen;
    try {
      chosen = DataSources.findResource(source);
    } catch (IllegalStateException noTarget) {
      return; // The key was cleared, and no other database was chosen.
    }
    String connected = DataSources.findResource(
        session.getJdbcCoordinator().getLogicalConnection().getPhysicalConnection());
    if (connected != null && !connected.equals(chosen)) {
      throw new InvalidDataAccessApiUsageException("the DataSource now routes to another database, "
          + "but this EntityManager keeps its connection to " + connected + ": "
          + JpaFactories.USE_JTA);
    }
  }
}
