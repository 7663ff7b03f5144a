package io.github.gaveltx.spring;

import org.apache.commons.logging.LogFactory;

/** All that the setting gavel.jta changes. */
enum Policy {
  /** The default. An application that ran on release 0.3.0 behaves as it did there. */
  LEGACY,
  JTA;

  static Policy of(boolean jta) {
    return jta ? JTA : LEGACY;
  }

  /** Reports whether the starter switches the entity manager factories to JTA mode. */
  boolean hasJtaSessions() {
    return this == JTA;
  }

  /** Reports whether the health indicator is on by default. An upgrade must change no probe. */
  boolean hasHealthIndicator() {
    return this == JTA;
  }

  /** Reports whether a pool that precedes the post-processors refuses to commit alone. */
  boolean guardsEarlyPools() {
    return this == JTA;
  }

  /** Handles work that may not commit with the transaction, which release 0.3.0 accepted. */
  void refuseOrWarn(Class<?> logger, RuntimeException refusal) {
    if (this == JTA) {
      throw refusal;
    }
    LogFactory.getLog(logger).warn(refusal.getMessage());
  }
}
