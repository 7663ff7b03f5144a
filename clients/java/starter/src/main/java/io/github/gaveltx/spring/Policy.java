package io.github.gaveltx.spring;

import org.apache.commons.logging.LogFactory;

/** The setting gavel.jta. Without it, an application behaves as it did on release 0.3.0. */
record Policy(boolean isJta) {
  /** Handles work that may not commit with the transaction, which release 0.3.0 accepted. */
  void refuseOrWarn(Class<?> logger, RuntimeException refusal) {
    if (isJta) {
      throw refusal;
    }
    LogFactory.getLog(logger).warn(refusal.getMessage());
  }
}
