package io.github.gaveltx;

import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;

/** The SQL and the results that are the same at all database products. */
final class StandardSql {
  /** The error of a SET TRANSACTION that comes too late. */
  static final String SNAPSHOT_TAKEN = "25001";

  private StandardSql() {}

  /** Returns the statements that must precede the snapshot. */
  static List<String> modes(Options.Isolation isolation, List<String> first, boolean readOnly) {
    List<String> statements = new ArrayList<>();
    if (isolation != Options.Isolation.DEFAULT) {
      statements.add("SET TRANSACTION ISOLATION LEVEL " + isolation.name().replace('_', ' '));
    }
    statements.addAll(first);
    if (readOnly) {
      statements.add("SET TRANSACTION READ ONLY");
    }
    return statements;
  }

  /** Returns the first row, or an empty list. */
  static List<String> readRow(ResultSet rows) throws SQLException {
    List<String> row = new ArrayList<>();
    int columns = rows.next() ? rows.getMetaData().getColumnCount() : 0;
    for (int i = 1; i <= columns; i++) {
      row.add(rows.getString(i));
    }
    return row;
  }
}
