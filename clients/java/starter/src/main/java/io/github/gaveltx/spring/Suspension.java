package io.github.gaveltx.spring;

import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import jakarta.transaction.InvalidTransactionException;
import java.util.HashMap;
import java.util.Map;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Suspends the thread's transaction while another manager runs REQUIRES_NEW. */
final class Suspension {
  /** Marks a resource of the thread that belongs to the transaction. */
  interface Owned {}

  private final GavelJta jta;
  private final Map<Object, Object> resources =
      new HashMap<>(TransactionSynchronizationManager.getResourceMap());
  private JtaTransaction suspended;

  Suspension(GavelJta jta) {
    this.jta = jta;
    resources.values().removeIf(resource -> !(resource instanceof Owned));
    resources.keySet().forEach(TransactionSynchronizationManager::unbindResource);
    suspended = jta.suspend();
  }

  /** Only the first call has an effect. */
  void resume() {
    if (suspended == null) {
      return;
    }
    // Spring only logs an error here, and the outer method would go on in the wrong transaction.
    if (jta.suspend() != null) {
      LogFactory.getLog(getClass()).error("REQUIRES_NEW has left its transaction open");
      suspended.setRollbackOnly();
    }
    try {
      jta.resume(suspended);
    } catch (InvalidTransactionException e) {
      throw new IllegalTransactionStateException(e.getMessage(), e);
    }
    suspended = null;
    resources.forEach(TransactionSynchronizationManager::bindResource);
  }
}
