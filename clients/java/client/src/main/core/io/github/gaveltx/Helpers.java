package io.github.gaveltx;

import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.regex.Pattern;

/**
 * Keeps the helpers of a branch apart, although they share one session. It is idle until a helper
 * sends a statement. clients/DESIGN.md has the algorithms.
 */
final class Helpers {
  private static final Pattern MAY_CONFIGURE = Effects.compile("\\s*(?:SET|USE)\\b");
  private static final Pattern MAY_ASSIGN = Effects.compile("@[\\w$]+\\s*:=|INTO\\s+@|^\\s*CALL");

  /** Sends a call. The effects are null while the branch has had no helper. */
  interface Send<T> {
    T run(Effects effects) throws SQLException;
  }

  private final Branch branch;
  private final Turns turns;
  private final Interference interference;
  private volatile boolean isActive;

  Helpers(Branch branch) {
    this.branch = branch;
    this.turns = new Turns(branch);
    this.interference = new Interference(branch);
  }

  boolean isActive() {
    return isActive;
  }

  /** Sends a call of the program when it has its turn, or fails the transaction. */
  <T> T run(Sender.Texts call, Send<T> send) throws SQLException {
    Helper helper = call.helper();
    if (helper != null && !isActive) {
      isActive = true;
      if (branch.hasWritten) {
        interference.noteEarlierWrites();
      }
    }
    if (call.texts().isEmpty() || !isActive && !mayAssign(call.first())) {
      return branch.whileHolding(() -> send.run(null));
    }
    Effects effects = branch.findEffects(call);
    return turns.run(helper, effects, call.first(), () -> branch.whileHolding(() -> {
      interference.admit(call, effects);
      return helper != null && effects.mayWrite
          ? sendWrite(call, effects, send)
          : send.run(effects);
    }));
  }

  private static boolean mayAssign(String text) {
    return MAY_CONFIGURE.matcher(text).lookingAt()
        || text.indexOf('@') >= 0 && MAY_ASSIGN.matcher(text).find();
  }

  /** Reports whether a statement of the transaction has assigned a variable of MySQL. */
  boolean hasAssigned(String variable) {
    return interference.hasAssigned(variable);
  }

  private <T> T sendWrite(Sender.Texts call, Effects effects, Send<T> send)
      throws SQLException {
    if (Helper.isInner(call.helper()) && call.helper().loan.isReadOnly && (effects.isLasting
        || !branch.findWritingFunctions(effects.listUnknownCalls()).isEmpty())) {
      throw new SQLException(Helper.quote(call.first()) + " may write, but the helper has made its "
          + "connection read-only", "25006");
    }
    if (!effects.isLasting) {
      effects.listUnknownCalls().forEach(name -> call.helper().calls.put(name, call.first()));
      return send.run(effects);
    }
    String earlier = call.helper().uncommitted;
    if (earlier == null || !effects.written.isEmpty()) {
      call.helper().uncommitted = call.first();
    }
    try {
      return send.run(effects);
    } catch (SQLException e) {
      // The server undoes a failed statement, but not the other statements of a batch or a CALL.
      if (call.rows().size() == 1 && effects.code.indexOf(';') < 0 && !effects.written.isEmpty()) {
        call.helper().uncommitted = earlier;
      }
      throw e;
    }
  }

  /** Follows a successful setSavepoint. */
  void addSavepoint(Helper helper, Savepoint savepoint) {
    interference.addSavepoint(helper, findName(savepoint));
  }

  /** Precedes releaseSavepoint, or the rollback to a savepoint. */
  void endSavepoint(Helper helper, Savepoint savepoint, boolean isRollback) throws SQLException {
    if (isRollback) {
      interference.checkRollback(helper, findName(savepoint));
    } else {
      interference.releaseSavepoint(findName(savepoint));
    }
  }

  private static Object findName(Savepoint savepoint) {
    try {
      return Effects.toKey(savepoint.getSavepointName());
    } catch (SQLException unnamed) { // JDBC has no other way to ask whether there is a name.
      return savepoint;
    }
  }

  /** Cleans up after a helper, and lets the waiting statements continue. */
  void end(Helper helper, Helper.End end) throws SQLException {
    try {
      if (branch.transaction.isOpen() && !branch.transaction.hasFailed()) {
        branch.endHelper(helper, end);
      }
    } finally {
      interference.forget(helper);
      turns.release(helper);
    }
  }
}
