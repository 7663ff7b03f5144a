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
  /** The manager, with the status of {@link #getCurrentStatus}. */
  private final transient TransactionManager view;

  /** Creates the platform. Hibernate does so automatically if its DataSource leads to gavel. */
  public GavelJtaPlatform(GavelJta manager) {
    this.manager = manager;
    this.view = Proxies.of(TransactionManager.class, (proxy, method, args) ->
        method.getName().equals("getStatus")
            ? getCurrentStatus()
            : Proxies.forward(manager, method, args));
  }

  @Override
  public TransactionManager retrieveTransactionManager() {
    return view;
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
    return getCurrentStatus() == Status.STATUS_ACTIVE;
  }

  /** Hibernate flushes after the application's synchronizations, which may change entities. */
  @Override
  public void registerSynchronization(Synchronization synchronization) {
    manager.registerInterposedSynchronization(synchronization);
  }

  /**
   * Stays ACTIVE after a timeout, a deadlock or a lost lock, so the statement's error reaches the
   * application. In a marked transaction, Hibernate's {@code find} returns null for any SQL error.
   */
  @Override
  public int getCurrentStatus() {
    int status = manager.getStatus();
    boolean hasFailed = status == Status.STATUS_MARKED_ROLLBACK
        && manager.getTransaction().unwrap().hasFailed();
    return hasFailed ? Status.STATUS_ACTIVE : status;
  }
}
