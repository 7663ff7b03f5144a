package io.github.gaveltx.spring;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Without strict pools, a wrong connection is only logged, at the end of its method. */
final class LenientConnections extends BoundConnections {
  private static final Log LOG = LogFactory.getLog(BoundConnections.class);

  private final Set<String> logged = ConcurrentHashMap.newKeySet();

  LenientConnections(Settings settings, BeanFactory beans) {
    super(settings, beans, null);
  }

  @Override
  void enterMethod(TransactionStatus method) {}

  @Override
  void leaveMethod(TransactionStatus method, Runnable completion) {
    try {
      TransactionSynchronizationManager.getResourceMap().forEach(this::checkPool);
    } catch (RuntimeException e) { // A warning must not prevent the completion.
      LOG.warn("the transaction's pools could not be checked", e);
    }
    completion.run();
  }

  @Override
  void reportMistake(String message) {
    if (logged.add(message)) {
      LOG.warn(message + ". Set gavel.strict-pools=true to refuse this.");
    }
  }
}
