package io.github.gaveltx;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import java.io.IOException;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A value of the coordinator's JSON, which leaves out empty fields. A missing value is empty. */
record Json(Object value) {
  static final Json EMPTY = new Json(null);

  private static final JsonFactory FACTORY = new JsonFactory();

  /** Parses an object, and throws an IOException for any other text. */
  static Json parse(String text) throws IOException {
    try (JsonParser parser = FACTORY.createParser(text)) {
      if (parser.nextToken() != JsonToken.START_OBJECT) {
        throw new IOException("the answer is no object of JSON");
      }
      return readValue(parser);
    }
  }

  private static Json readValue(JsonParser parser) throws IOException {
    if (parser.isExpectedStartObjectToken()) {
      Map<String, Json> fields = new HashMap<>();
      for (String name; (name = parser.nextFieldName()) != null; ) {
        parser.nextToken();
        fields.put(name, readValue(parser));
      }
      return new Json(fields);
    }
    if (parser.isExpectedStartArrayToken()) {
      List<Json> items = new ArrayList<>();
      while (parser.nextToken() != JsonToken.END_ARRAY) {
        items.add(readValue(parser));
      }
      return new Json(items);
    }
    return new Json(parser.getValueAsString());
  }

  Json get(String name) {
    return value instanceof Map<?, ?> fields && fields.get(name) instanceof Json f ? f : EMPTY;
  }

  boolean has(String name) {
    return get(name).value != null;
  }

  boolean isEmptyObject() {
    return value instanceof Map<?, ?> fields && fields.isEmpty();
  }

  String text() {
    return value instanceof String text ? text : "";
  }

  String text(String name) {
    return get(name).text();
  }

  boolean flag(String name) {
    return text(name).equals("true");
  }

  List<Json> list(String name) {
    return get(name).value instanceof List<?> items
        ? items.stream().map(Json.class::cast).toList()
        : List.of();
  }

  List<String> texts(String name) {
    return list(name).stream().map(Json::text).toList();
  }

  /** Writes maps, collections, booleans, durations, and the text of anything else. */
  static String write(Map<String, ?> object) {
    StringWriter text = new StringWriter();
    try (JsonGenerator out = FACTORY.createGenerator(text)) {
      writeValue(out, object);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    return text.toString();
  }

  private static void writeValue(JsonGenerator out, Object value) throws IOException {
    if (value instanceof Map<?, ?> fields) {
      out.writeStartObject();
      for (Map.Entry<?, ?> field : fields.entrySet()) {
        out.writeFieldName(field.getKey().toString());
        writeValue(out, field.getValue());
      }
      out.writeEndObject();
    } else if (value instanceof Collection<?> items) {
      out.writeStartArray();
      for (Object item : items) {
        writeValue(out, item);
      }
      out.writeEndArray();
    } else if (value instanceof Boolean flag) {
      out.writeBoolean(flag);
    } else if (value instanceof Duration duration) {
      out.writeString(BigDecimal.valueOf(duration.toMillis(), 3).toPlainString() + "s");
    } else {
      out.writeString(value.toString());
    }
  }
}
