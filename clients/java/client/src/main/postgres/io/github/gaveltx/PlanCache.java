package io.github.gaveltx;

import java.sql.SQLException;
import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;

/**
 * Caches the plans of the prepare message for one physical connection.
 *
 * <p>PREPARE TRANSACTION takes no parameter, so pgjdbc cannot cache that message. The message can
 * use EXECUTE instead. Poolers do not track SQL-level PREPARE, so only a direct connection uses it.
 * JDBC does not show a DISCARD ALL or DEALLOCATE ALL, so EXECUTE runs after a savepoint. If the
 * plan is missing, the connection uses the full texts from then on.
 */
final class PlanCache {
  /** Copies of this class in several class loaders may share a connection. */
  private static final String PREFIX = "gavel_" + UUID.randomUUID().toString().substring(24);
  private static final String CHECK = PREFIX + "_check";
  private static final String POSITION = PREFIX + "_position";
  private static final String SAVEPOINT = "SAVEPOINT gavel_plans";
  private static final String UNKNOWN_STATEMENT = "26000";
  /** A connection that lives for only a few transactions would not gain from preparing. */
  private static final int MIN_USES = 3;

  private long uses;
  private boolean hasPlans;

  /** Runs statements, and prepares the branch. The last two rows are for {@link Sql#evidence}. */
  List<List<String>> prepareBranch(Session session, List<String> first, Slot slot, String marker)
      throws SQLException {
    if (++uses == MIN_USES && session.allowsPlans() && session.isDirect()) {
      session.query("PREPARE " + CHECK + "(text, text, text, text) AS " + BranchSql.CHECK
          + ";PREPARE " + POSITION + " AS " + BranchSql.POSITION);
      hasPlans = true;
    }
    List<String> start = concatTexts(first, List.of(BranchSql.RUN_TRIGGERS));
    if (hasPlans && session.allowsPlans()) {
      try {
        return session.queryDurably(concatTexts(concatTexts(start, List.of(SAVEPOINT)),
            Sql.prepareWithPlans(slot, marker, CHECK, POSITION)));
      } catch (SQLException e) {
        if (!UNKNOWN_STATEMENT.equals(e.getSQLState()) || Session.isFromFunction(e)) {
          throw e;
        }
        hasPlans = false;
        if (!session.hasFailed()) {
          throw e; // Only the second plan is missing, and the transaction has ended.
        }
        start = List.of("ROLLBACK TO " + SAVEPOINT);
      }
    }
    return session.queryDurably(concatTexts(start, Sql.prepare(slot, marker)));
  }

  private static List<String> concatTexts(List<String> first, List<String> second) {
    return Stream.concat(first.stream(), second.stream()).toList();
  }
}
