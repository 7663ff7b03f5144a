package io.github.gaveltx.spring;

import io.github.gaveltx.Message;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import java.sql.SQLException;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.transaction.IllegalTransactionStateException;

/** Publishes messages with the transaction of the thread. */
public class GavelOutbox {
  private final GavelJta jta;
  private final DataSources dataSources;

  GavelOutbox(GavelJta jta, DataSources dataSources) {
    this.jta = jta;
    this.dataSources = dataSources;
  }

  /**
   * Writes a message into the outbox of a resource. It is sent if the transaction commits.
   *
   * @throws IllegalTransactionStateException outside a transaction
   * @throws DataAccessException if the database refuses
   */
  public void publish(String resource, Message message) {
    JtaTransaction transaction = jta.getTransaction();
    if (transaction == null) {
      throw new IllegalTransactionStateException("publish needs a transaction: add @Transactional");
    }
    try {
      transaction.publish(dataSources.resource(resource), message);
    } catch (SQLException e) {
      DataAccessException known =
          new SQLExceptionSubclassTranslator().translate("publish", null, e);
      throw known == null ? new UncategorizedSQLException("publish", null, e) : known;
    }
  }
}
