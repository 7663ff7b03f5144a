package io.github.gaveltx;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/**
 * The settings of a transaction. Start with {@link #over}; each {@code with} method returns a copy.
 *
 * @param resources are enlisted when the transaction begins. Others can join too, at the cost of
 *     one more call each, unless the {@link GlobalLevel} uses snapshots.
 * @param timeout is the time until the transaction is rolled back, up to 24 h. Defaults to 30 s.
 * @param isolation applies at each database. Defaults to that of the connection.
 * @param readOnly makes the databases refuse writes. Such a transaction needs no coordinator, and
 *     reads each database at a different moment. Defaults to false.
 * @param retries is how often {@link Gavel#transaction} runs its block again after a retryable
 *     error. Defaults to 0.
 * @param globalIsolation applies over the databases. With READ_COMMITTED, a read-only transaction
 *     needs the coordinator too. Defaults to that of the client.
 */
public record Options(List<String> resources, Duration timeout, Isolation isolation,
    boolean readOnly, int retries, GlobalIsolation globalIsolation) {
  /** The isolation levels of a branch. */
  public enum Isolation { DEFAULT, READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE }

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
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation);
  }

  /** Sets {@link #isolation}. */
  public Options withIsolation(Isolation isolation) {
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation);
  }

  /** Sets {@link #readOnly}. */
  public Options withReadOnly(boolean readOnly) {
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation);
  }

  /** Sets {@link #retries}. */
  public Options withRetries(int retries) {
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation);
  }

  /** Sets {@link #globalIsolation}. */
  public Options withGlobalIsolation(GlobalIsolation globalIsolation) {
    return new Options(resources, timeout, isolation, readOnly, retries, globalIsolation);
  }

  /** Calls {@link ExtendedOptions#withGlobalLevel}. */
  public ExtendedOptions withGlobalLevel(GlobalLevel level) {
    return ExtendedOptions.of(this).withGlobalLevel(level);
  }

  /** Calls {@link ExtendedOptions#withIdempotencyKey(String)}. */
  public ExtendedOptions withIdempotencyKey(String key) {
    return ExtendedOptions.of(this).withIdempotencyKey(key);
  }

  /** Calls {@link ExtendedOptions#withIdempotencyKey(String, byte[])}. */
  public ExtendedOptions withIdempotencyKey(String key, byte[] body) {
    return ExtendedOptions.of(this).withIdempotencyKey(key, body);
  }
}
