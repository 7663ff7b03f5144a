package io.github.gaveltx;

import java.sql.SQLException;

/**
 * Detects that MariaDB's driver has replayed a transaction in a new session. The driver does so
 * with transactionReplay, and starts with the last statement before the transaction.
 *
 * <p>The driver recognizes only the bare word COMMIT. After a lost reply to the client's commit, it
 * would replay the work and commit it a second time. A check is replayed too, and then fails.
 */
final class ReplayGuard {
  private final MysqlSession session;
  private String mark;

  ReplayGuard(MysqlSession session) {
    this.session = session;
  }

  /** Gives the session a mark, which a replay would replace with another value. */
  void markSession() throws SQLException {
    mark = session.query("SELECT @gavel_session := CAST(UUID() AS CHAR)").get(0);
  }

  /** Fails with an overflow if the transaction was replayed since the mark. */
  void checkMark() throws SQLException {
    session.query("SET @gavel_check = ~0 + ((CAST(@gavel_session AS BINARY) = '" + mark
        + "') IS NOT TRUE)");
  }

  /** Makes every later replay fail. */
  void preventReplay() throws SQLException {
    markSession();
    checkMark();
  }
}
