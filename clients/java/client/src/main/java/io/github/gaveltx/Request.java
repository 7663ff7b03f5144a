package io.github.gaveltx;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * A transaction for {@link Gavel#execute}. Start with {@link #of}; each {@code with} method returns
 * a copy.
 */
public final class Request {
  /** It is "" if each call creates its own key. */
  final String key;
  final Options options;

  private final List<SqlStatement> statements;
  private final boolean group;

  private Request(List<SqlStatement> statements, String key, boolean group, Options options) {
    this.statements = statements;
    this.key = key;
    this.group = group;
    this.options = options;
  }

  /** Returns a request that runs 1 to 256 statements in order. */
  public static Request of(SqlStatement... statements) {
    return new Request(List.of(statements), "", false, Options.over());
  }

  /**
   * Sets the idempotency key. A request that is repeated with its key within 24 hours does not run
   * again, even from another process. Defaults to a new key for each call.
   */
  public Request withKey(String key) {
    if (key.isEmpty()) {
      throw new IllegalArgumentException("key must not be empty");
    }
    return new Request(statements, key, group, options);
  }

  /**
   * Lets the request share a transaction with concurrent requests, which is much faster under load.
   * Its statements may then run several times, and all runs but the last are undone. A retry with
   * the same key must also set this option. Defaults to false.
   */
  public Request withGroup(boolean group) {
    return new Request(statements, key, group, options);
  }

  /** See {@link Options#timeout}. */
  public Request withTimeout(Duration timeout) {
    return new Request(statements, key, group, options.withTimeout(timeout));
  }

  /** See {@link Options#isolation}. */
  public Request withIsolation(Options.Isolation isolation) {
    return new Request(statements, key, group, options.withIsolation(isolation));
  }

  /** Accepts that the client's global isolation does not apply to a request across databases. */
  public Request withoutGlobalIsolation() {
    return new Request(statements, key, group, options.withGlobalIsolation(GlobalIsolation.NONE));
  }

  boolean hasSeveralResources() {
    return statements.stream().map(s -> s.fields.get("resource")).distinct().count() > 1;
  }

  Map<String, ?> encode(String idempotencyKey) {
    Map<String, Object> fields = new HashMap<>();
    fields.put("idempotencyKey", idempotencyKey);
    fields.put("statements", statements.stream().map(s -> s.fields).toList());
    fields.put("timeout", options.timeout());
    if (options.isolation() != Options.Isolation.DEFAULT) {
      fields.put("isolation", "ISOLATION_" + options.isolation());
    }
    if (group) {
      fields.put("group", true);
    }
    return fields;
  }
}
