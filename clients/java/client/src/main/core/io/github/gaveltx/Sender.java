package io.github.gaveltx;

import java.lang.reflect.Method;
import java.sql.PreparedStatement;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The parameters of a statement, which may name a setting. */
final class Sender {
  private final Map<Integer, Object> parameters = new HashMap<>();
  private final List<Map<Integer, Object>> batch = new ArrayList<>();

  /** Follows a call that sends nothing. */
  void record(Method method, Object[] args) {
    String name = method.getName();
    if (name.equals("clearBatch")) {
      batch.clear();
    } else if (method.getDeclaringClass() != PreparedStatement.class) {
      return;
    } else if (name.equals("addBatch")) {
      batch.add(new HashMap<>(parameters));
    } else if (name.startsWith("set")) {
      parameters.put((Integer) args[0], name.equals("setNull") ? null : args[1]);
    }
  }

  /** Returns each row of parameters that a call sends. The keys start at 1. */
  List<Map<Integer, Object>> takeRows(Method method) {
    if (!method.getName().endsWith("Batch") || batch.isEmpty()) {
      return List.of(parameters);
    }
    List<Map<Integer, Object>> rows = List.copyOf(batch);
    batch.clear();
    return rows;
  }

  /** The texts of one call. The helper is null for the outer block. */
  record Texts(Helper helper, List<String> texts, List<Map<Integer, Object>> rows) {
    String first() {
      return texts.isEmpty() ? "" : texts.get(0);
    }

    /** The line break ends a comment. */
    String join() {
      return texts.size() == 1 ? texts.get(0) : String.join("\n;", texts);
    }
  }
}
