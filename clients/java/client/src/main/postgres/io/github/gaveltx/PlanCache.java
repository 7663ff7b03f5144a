package io.github.gaveltx;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;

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
  private static final String RUN_CHECK = "EXECUTE " + CHECK + "($1, $2, $3, $4)";
  private static final String RUN_POSITION = "EXECUTE " + POSITION;
  private static final String SAVEPOINT = "SAVEPOINT gavel_plans";
  private static final String UNKNOWN_STATEMENT = "26000";
  /** A connection that lives for only a few transactions would not gain from preparing. */
  private static final int MIN_USES = 3;

  private long uses;
  private boolean hasPlans;
  /** The registered identity that the full CHECK has last accepted, or null. */
  private Json verifiedIdentity;

  /** Runs statements, and prepares the branch. The last two rows are for {@link Sql#evidence}. */
  List<List<String>> prepareBranch(Session session, List<String> first, Slot slot, String marker)
      throws SQLException {
    if (++uses == MIN_USES && session.allowsPlans() && session.isDirect()) {
      session.query("PREPARE " + CHECK + " AS " + BranchSql.RECHECK
          + ";PREPARE " + POSITION + " AS " + BranchSql.POSITION);
      hasPlans = true;
    }
    List<String> texts = new ArrayList<>(first);
    texts.add(BranchSql.RUN_TRIGGERS);
    if (hasPlans && session.allowsPlans() && slot.identity().equals(verifiedIdentity)) {
      String verified = session.getAnnouncedPid();
      texts.add(SAVEPOINT);
      texts.addAll(Sql.prepare(slot, marker, verified, RUN_CHECK, RUN_POSITION));
      try {
        return session.queryDurably(texts);
      } catch (SQLException e) {
        hasPlans = !BranchSql.STATE_WRONG_DATABASE.equals(e.getSQLState());
        if (!UNKNOWN_STATEMENT.equals(e.getSQLState()) || Session.isFromFunction(e)) {
          throw e;
        }
        hasPlans = false;
        if (!session.hasFailed()) {
          throw e; // Only the second plan is missing, and the transaction has ended.
        }
        texts = new ArrayList<>(List.of("ROLLBACK TO " + SAVEPOINT));
      }
    }
    texts.addAll(Sql.prepare(slot, marker));
    List<List<String>> rows = session.queryDurably(texts);
    verifiedIdentity = Sql.registered(slot).isEmpty() ? null : slot.identity();
    return rows;
  }
}
