package io.github.gaveltx;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.UUID;

/** One statement of a {@link Request}. It is immutable. */
public final class SqlStatement {
  /** The database parses the result of toString for these types. */
  private static final Set<Class<?>> TEXT_TYPES = Set.of(String.class, BigDecimal.class,
      BigInteger.class, UUID.class, Instant.class, LocalDate.class, LocalTime.class,
      LocalDateTime.class, OffsetDateTime.class);

  final Map<String, ?> fields;

  private SqlStatement(Map<String, ?> fields) {
    this.fields = fields;
  }

  /**
   * Returns a statement for a resource. At PostgreSQL its parameters are $1, $2 and so on.
   *
   * @param args are null, booleans, numbers, strings, byte arrays, UUIDs, or values of java.time
   * @throws IllegalArgumentException for an argument of another type
   */
  public static SqlStatement at(String resource, String sql, Object... args) {
    return new SqlStatement(Map.of("resource", resource, "sql", sql,
        "args", Arrays.stream(args).map(SqlStatement::encodeArgument).toList()));
  }

  /** Returns a copy that rolls the transaction back unless it affects exactly this many rows. */
  public SqlStatement expectRows(long rows) {
    Map<String, Object> copy = new HashMap<>(fields);
    copy.put("expectRows", rows);
    return new SqlStatement(copy);
  }

  private static Map<String, ?> encodeArgument(Object value) {
    if (value == null) {
      return Map.of();
    } else if (value instanceof Boolean) {
      return Map.of("bool", value);
    } else if (value instanceof Long || value instanceof Integer || value instanceof Short
        || value instanceof Byte) {
      return Map.of("int64", value);
    } else if (value instanceof Double || value instanceof Float) {
      return Map.of("double", value);
    } else if (value instanceof byte[] bytes) {
      return Map.of("bytes", Base64.getEncoder().encodeToString(bytes));
    } else if (value instanceof Duration duration) {
      BigDecimal seconds =
          BigDecimal.valueOf(duration.getSeconds()).add(BigDecimal.valueOf(duration.getNano(), 9));
      return Map.of("text", seconds.toPlainString() + "s");
    } else if (TEXT_TYPES.contains(value.getClass())) {
      return Map.of("text", value);
    }
    throw new IllegalArgumentException("a " + value.getClass().getName()
        + " cannot be a parameter: pass it as a string, in the database's notation");
  }
}
