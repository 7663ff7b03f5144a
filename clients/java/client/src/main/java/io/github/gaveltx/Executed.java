package io.github.gaveltx;

import java.util.Base64;
import java.util.List;

/**
 * A transaction that {@link Gavel#execute} has committed.
 *
 * @param id is "" if a request with a group repeats an earlier request
 * @param results has one result for each statement. It is empty if an earlier attempt with the same
 *     key has run the statements, because results are not stored.
 * @param pending has the resources that were unreachable. They commit when they are back.
 */
public record Executed(String id, List<Result> results, List<String> pending) {
  /**
   * The result of one statement.
   *
   * @param rowCount is the number of rows that the statement changed or returned
   * @param columns has the names of the columns
   * @param rows has values of the types Boolean, Long, Double, byte[] and String, and null
   */
  public record Result(long rowCount, List<String> columns, List<List<Object>> rows) {}

  static Executed decode(Json response) {
    return new Executed(response.get("transaction").text("transactionId"),
        response.list("results").stream().map(Executed::decodeResult).toList(),
        response.texts("pendingResources"));
  }

  private static Result decodeResult(Json result) {
    return new Result(result.has("rowsAffected") ? Long.parseLong(result.text("rowsAffected")) : 0,
        result.texts("columns"),
        result.list("rows").stream()
            .map(row -> row.list("values").stream().map(Executed::decodeValue).toList()).toList());
  }

  private static Object decodeValue(Json value) {
    if (value.has("bool")) {
      return value.flag("bool");
    } else if (value.has("int64")) {
      return Long.valueOf(value.text("int64"));
    } else if (value.has("double")) {
      return Double.valueOf(value.text("double"));
    } else if (value.has("bytes")) {
      return Base64.getDecoder().decode(value.text("bytes"));
    }
    return value.has("text") ? value.text("text") : null;
  }
}
