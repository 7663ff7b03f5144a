package io.github.gaveltx;

import java.time.Duration;
import java.util.Base64;
import java.util.Objects;

/**
 * {@link Options} with an idempotency key or a {@link GlobalLevel}. Each {@code with} method
 * returns a copy. New settings belong here, because a new component of a record breaks patterns.
 */
public final class ExtendedOptions {
  record IdempotencyKey(String key, String base64Body) {}

  /** It is null for a transaction without a key. */
  final IdempotencyKey idempotencyKey;

  final boolean isTimeoutDeferred;
  private final Options base;
  private final GlobalLevel level;

  private ExtendedOptions(
      Options base, GlobalLevel level, IdempotencyKey idempotencyKey, boolean isTimeoutDeferred) {
    this.base = Objects.requireNonNull(base, "base");
    this.level = Objects.requireNonNull(level, "level");
    this.idempotencyKey = idempotencyKey;
    this.isTimeoutDeferred = isTimeoutDeferred;
  }

  /** Returns options with the same meaning as the argument. */
  public static ExtendedOptions of(Options base) {
    return new ExtendedOptions(base, GlobalLevel.DEFAULT, null, false);
  }

  /** Returns the other settings. */
  public Options base() {
    return base;
  }

  /** Returns the isolation across databases. Defaults to the global isolation of {@link #base}. */
  public GlobalLevel globalLevel() {
    return level == GlobalLevel.DEFAULT ? GlobalLevel.of(base.globalIsolation()) : level;
  }

  /** Reports whether an idempotency key is set. */
  public boolean hasIdempotencyKey() {
    return idempotencyKey != null;
  }

  /** Sets {@link #base}. */
  public ExtendedOptions withBase(Options base) {
    return new ExtendedOptions(base, level, idempotencyKey, isTimeoutDeferred);
  }

  /** Sets {@link Options#timeout}, which counts from the begin. */
  public ExtendedOptions withTimeout(Duration timeout) {
    return new ExtendedOptions(base.withTimeout(timeout), level, idempotencyKey, false);
  }

  /**
   * Sets a timeout that starts when a second database, a message or a service call joins. Until
   * then, nothing limits the transaction or frees its rows, as without gavel. The timeout starts at
   * once if the transaction needs the coordinator anyway, as with a lock or an idempotency key.
   */
  public ExtendedOptions withDeferredTimeout(Duration timeout) {
    return new ExtendedOptions(base.withTimeout(timeout), level, idempotencyKey, true);
  }

  /** Sets {@link Options#isolation}. */
  public ExtendedOptions withIsolation(Options.Isolation isolation) {
    return withBase(base.withIsolation(isolation));
  }

  /** Sets {@link Options#readOnly}. */
  public ExtendedOptions withReadOnly(boolean readOnly) {
    return withBase(base.withReadOnly(readOnly));
  }

  /** Sets {@link Options#retries}. */
  public ExtendedOptions withRetries(int retries) {
    return withBase(base.withRetries(retries));
  }

  /** Sets {@link Options#globalIsolation}. */
  public ExtendedOptions withGlobalIsolation(GlobalIsolation globalIsolation) {
    return withBase(base.withGlobalIsolation(globalIsolation));
  }

  /** Sets {@link #globalLevel}, which takes precedence over {@link Options#globalIsolation}. */
  public ExtendedOptions withGlobalLevel(GlobalLevel level) {
    return new ExtendedOptions(base, level, idempotencyKey, isTimeoutDeferred);
  }

  /** Calls {@link #withIdempotencyKey(String, byte[])} with an empty body. */
  public ExtendedOptions withIdempotencyKey(String key) {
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
   * @throws IllegalArgumentException for an empty key, which would protect nothing
   */
  public ExtendedOptions withIdempotencyKey(String key, byte[] body) {
    if (key == null || key.isEmpty()) {
      throw new IllegalArgumentException("idempotencyKey must not be empty");
    }
    return new ExtendedOptions(base, level,
        new IdempotencyKey(key, Base64.getEncoder().encodeToString(body)), isTimeoutDeferred);
  }
}
