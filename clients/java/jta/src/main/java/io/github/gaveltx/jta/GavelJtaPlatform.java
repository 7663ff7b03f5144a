package io.github.gaveltx.jta;

import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import jakarta.transaction.Transaction;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.UserTransaction;
import org.hibernate.engine.transaction.jta.platform.spi.JtaPlatform;

/** The value for Hibernate's setting {@code hibernate.transaction.jta.platform}. */
public final class GavelJtaPlatform implements JtaPlatform {
  private static final long serialVersionUID = 1;

  private final transient GavelJta manager;

  /** Creates the platform. The Spring Boot starter does so automatically. */
  public GavelJtaPlatform(GavelJta manager) {
    this.manager = manager;
  }

  @Override
  public TransactionManager retrieveTransactionManager() {
    return manager;
  }

  @Override
  public UserTransaction retrieveUserTransaction() {
    return manager;
  }

  @Override
  public Object getTransactionIdentifier(Transaction transaction) {
    return transaction;
  }

  @Override
  public boolean canRegisterSynchronization() {
    return manager.getStatus() == Status.STATUS_ACTIVE;
  }

  /** Hibernate flushes after the application's synchronizations, which may change entities. */
  @Override
  public void registerSynchronization(Synchronization synchronization) {
    manager.registerInterposedSynchronization(synchronization);
  }

  @Override
  public int getCurrentStatus() {
    return manager.getStatus();
  }
}
