package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;

/**
 * A message for a broker. The constructor throws an IllegalArgumentException if it cannot be sent.
 *
 * @param topic is the topic of Kafka, or the subject of NATS: 1 to 249 characters of [A-Za-z0-9._-]
 * @param key has up to 1,024 bytes. Messages with equal keys arrive in the order of their commits.
 *     One with the key "" has no place in any order.
 * @param payload has up to 1,000,000 bytes. It is not copied.
 * @param headers have names of [A-Za-z0-9_-], and values without control characters. As JSON they
 *     take up to 16 KiB.
 */
public record Message(String topic, String key, byte[] payload, Map<String, String> headers) {
  /** Checks the limits. */
  public Message {
    headers = Map.copyOf(headers);
    require(topic.matches("[A-Za-z0-9._-]{1,249}"),
        "topic must have 1 to 249 characters of [A-Za-z0-9._-]");
    require(key.indexOf(0) < 0, "key must not contain a zero byte");
    checkSize("key", key.getBytes(UTF_8), 1024);
    checkSize("payload", payload, 1_000_000);
    checkSize("headers", Json.write(headers).getBytes(UTF_8), 16 << 10);
    headers.forEach(Message::checkHeader);
  }

  /** Makes a message without headers. */
  public Message(String topic, String key, byte[] payload) {
    this(topic, key, payload, Map.of());
  }

  /** Refuses what would end a header early, or change how a broker treats the message. */
  private static void checkHeader(String name, String value) {
    require(name.matches("[A-Za-z0-9_-]{1,100}"),
        "the name of a header must have 1 to 100 characters of [A-Za-z0-9_-]");
    String lower = name.toLowerCase(Locale.ROOT);
    require(Stream.of("nats-", "gavel_", "_watermill").noneMatch(lower::startsWith),
        "header " + name + " is reserved");
    require(value.chars().noneMatch(c -> c < ' ' || c == 0x7f),
        "header " + name + " must not contain control characters");
  }

  private static void checkSize(String field, byte[] value, int max) {
    require(value.length <= max,
        field + " must be at most " + max + " bytes (got " + value.length + ")");
  }

  private static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }
}
