package io.github.gaveltx;

import java.util.HashMap;
import java.util.Map;

/** The idempotency keys of a client in test mode, which has no coordinator to retain them. */
final class TestKeys {
  private final Map<String, Transaction> owners = new HashMap<>();

  /** Gives a transaction its key, if it has one. Unlike the coordinator, it does not wait. */
  synchronized void claim(Transaction transaction) throws GavelException {
    ExtendedOptions.IdempotencyKey key = transaction.idempotencyKey;
    if (key == null) {
      return;
    }
    Transaction owner = owners.get(key.key());
    if (owner == null || owner.hasEndedWithoutCommit()) {
      owners.put(key.key(), transaction);
    } else if (!key.equals(owner.idempotencyKey)) {
      throw new RefusedException("the idempotency key was used with another body: "
          + "use a new key for each request", "IDEMPOTENCY_KEY_REUSED", null, false);
    } else if (owner.isCommitted()) {
      throw new CommittedException("");
    } else {
      throw new RefusedException("a transaction with this idempotency key is still running: "
          + "retry the call", "IDEMPOTENCY_KEY_BUSY", null, true);
    }
  }
}
