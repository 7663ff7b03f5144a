package io.github.gaveltx;

import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Objects;

/**
 * The settings of a transaction. Start with {@link #over}; each {@code with} method returns a copy.
 *
 * @param resources are enlisted when the transaction begins. Others can join too, at the cost of
 *     one more call each, unless the {@link GlobalIsolation} uses snapshots.
 * @param timeout is the time until the transaction is rolled back, up to 24 h. Defaults to 30 s.
 * @param isolation applies at each database. Defaults to that of the connection.
 * @param readOnly makes the databases refuse writes. Without global isolation, such a transaction
 *     needs no coordinator, and reads each database at a different moment. Defaults to false.
 * @param retries is how often {@link Gavel#transaction} runs its block again after a retryable
 *     error. Defaults to 0.
 * @param globalIsolation applies over the databases. Defaults to that of the client.
 * @param idempotencyKey makes the transaction commit at most once. Defaults to null.
 */
public record Options(List<String> resources, Duration timeout, Isolation isolation,
    boolean readOnly, int retries, GlobalIsolation globalIsolation, IdempotencyKey idempotencyKey) {
  /** The isolation levels of a branch. */
  public enum Isolation { DEFAULT, READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE }

  /** The arguments of {@link Options#withIdempotencyKey(String, byte[])}. */
  public record IdempotencyKey(String key, String base64Body) {
    /** Throws an IllegalArgumentException for an empty key, which would protect nothing. */
    public IdempotencyKey {
      Objects.requireNonNull(base64Body, "base64Body");
      if (key == null || key.isEmpty()) {
        throw new IllegalArgumentException("idempotencyKey must not be empty");
      }
    }
  }

  /** Throws an IllegalArgumentException for a value that is out of its range. */
  public Options {
    resources = List.copyOf(resources);
    Objects.requireNonNull(isolation, "isolation");
    Objects.requireNonNull(globalIsolation, "globalIsolation");
    if (timeout.compareTo(Duration.ofMillis(1)) < 0 || timeout.compareTo(Duration.ofDays(1)) > 0) {
      throw new IllegalArgumentException(
          "timeout must be between 1 ms and 24 h (got " + timeout + ")");
    }
    if (retries < 0) {
      throw new IllegalArgumentException("retries must be at least 0 (got " + retries + ")");
    }
  }

  /** Sets no idempotency key. */
  public Options(List<String> resources, Duration timeout, Isolation isolation, boolean readOnly,
      int retries, GlobalIsolation globalIsolation) {
    this(resources, timeout, isolation, readOnly, retries, globalIsolation, null);
  }

  /** Takes the global isolation of the client. */
  public Options(List<String> resources, Duration timeout, Isolation isolation, boolean readOnly,
      int retries) {
    this(resources, timeout, isolation, readOnly, retries, GlobalIsolation.DEFAULT);
  }

  /** Returns the defaults for databases that the coordinator knows by these names. */
  public static Options over(String... resources) {
    return new Options(List.of(resources), Duration.ofSeconds(30), Isolation.DEFAULT, false, 0);
  }

  /** Sets {@link #timeout}. */
  public Options withTimeout(Duration timeout) {
    return new Options(
        resources, timeout, isolation, readOnly, retries, globalIsolation, idempotencyKey);
  }

  /** Sets {@link #isolation}. */
  public Options withIsolation(Isolation isolation) {
    return new Options(
        resources, timeout, isolation, readOnly, retries, globalIsolation, idempotencyKey);
  }

  /** Sets {@link #readOnly}. */
  public Options withReadOnly(boolean readOnly) {
    return new Options(
        resources, timeout, isolation, readOnly, retries, globalIsolation, idempotencyKey);
  }

  /** Sets {@link #retries}. */
  public Options withRetries(int retries) {
    return new Options(
        resources, timeout, isolation, readOnly, retries, globalIsolation, idempotencyKey);
  }

  /** Sets {@link #globalIsolation}. */
  public Options withGlobalIsolation(GlobalIsolation globalIsolation) {
    return new Options(
        resources, timeout, isolation, readOnly, retries, globalIsolation, idempotencyKey);
  }

  /** Calls {@link #withIdempotencyKey(String, byte[])} with an empty body. */
  public Options withIdempotencyKey(String key) {
    return withIdempotencyKey(key, new byte[0]);
  }

  /**
   * Makes the transaction commit at most once, even across restarts, while the coordinator retains
   * outcomes (24 h by default). The coordinator decides the transaction, also with plain commit. A
   * rollback frees the key. While another transaction has the key, the begin waits up to the
   * client's connect timeout, and then throws a retryable RefusedException.
   *
   * @param key has 1 to 255 bytes
   * @param body identifies the request, in at most 4096 bytes. The same key with another body is
   *     refused with the reason IDEMPOTENCY_KEY_REUSED.
   */
  public Options withIdempotencyKey(String key, byte[] body) {
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation,
        new IdempotencyKey(key, Base64.getEncoder().encodeToString(body)));
  }
}
