package io.github.gaveltx;

import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.List;

/** A text with a value for each "?". The driver caches the plan if the text is constant. */
record Bound(String text, List<String> values) {
  /** Puts statements without parameters in front. */
  Bound after(List<String> statements) {
    return statements.isEmpty()
        ? this
        : new Bound(String.join(";", statements) + ";" + text, values);
  }

  void bindTo(PreparedStatement statement) throws SQLException {
    for (int i = 0; i < values.size(); i++) {
      statement.setString(i + 1, values.get(i));
    }
  }
}
