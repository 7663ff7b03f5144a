package io.github.gaveltx;

import io.github.gaveltx.Effects.Effect;
import io.github.gaveltx.Effects.Kind;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Refuses a statement whose result depends on session state that another sender has changed, and
 * that the client cannot restore: savepoints, locks, generated values, and MySQL's variables.
 * A sender is a loan or the outer block, whose key is null.
 */
final class Interference {
  private static final Pattern SAVEPOINT = Effects.compile("(?:^|;)\\s*(?:SAVEPOINT|(RELEASE)"
      + "(?:\\s+SAVEPOINT)?|(ROLLBACK)(?:\\s+\\w+)?\\s+TO(?:\\s+SAVEPOINT)?)\\s+([^\\s;]+)");
  private static final Set<String> INSERTING = Set.of("insert", "copy", "merge", "replace");

  /** The field foreignWrite is a later statement of another sender that may have written. */
  private static final class Mark {
    private final Helper loan;
    private final Object name;
    private String foreignWrite;

    Mark(Helper loan, Object name) {
      this.loan = loan;
      this.name = name;
    }
  }

  /**
   * The writes of a sender. Any write may advance a sequence, through a default or a trigger.
   *
   * @param tables are those of its last insert
   * @param isLastReplaced means that another sender has written since that insert
   * @param isAnyReplaced means the same for that insert or an earlier one
   */
  private record Inserts(Set<String> tables, boolean isLastReplaced, boolean isAnyReplaced) {}

  /** A statement that has assigned a variable of MySQL. A computed value differs in each run. */
  private record Setting(
      Helper loan, String text, String parameters, boolean isComputed, boolean isResult) {
    boolean repeats(Setting other) {
      return text.equals(other.text) && parameters.equals(other.parameters);
    }
  }

  private final Branch branch;
  /** The open savepoints, the outermost first. */
  private final List<Mark> marks = new ArrayList<>();
  private final Map<Helper, Inserts> inserts = new HashMap<>();
  /** The key is an inner transaction, or a loan for the advisory locks that outlast a commit. */
  private final Map<Helper, HeldLocks> locks = new HashMap<>();
  private final Set<Helper> senders = new HashSet<>();
  private Helper lastSender;
  /** The last assignment to each variable of MySQL in the session, and by each open sender. */
  private final Map<String, Setting> settings = new HashMap<>();
  private final Map<Helper, Map<String, Setting>> ownSettings = new HashMap<>();

  Interference(Branch branch) {
    this.branch = branch;
  }

  private static Helper findLoan(Helper helper) {
    return helper == null ? null : helper.loan;
  }

  /** Records that the outer block has written unknown tables before the first helper. */
  synchronized void noteEarlierWrites() {
    inserts.put(null, new Inserts(Set.of(), false, false));
  }

  /** Checks and records a call that is about to be sent. */
  synchronized void admit(Sender.Texts call, Effects effects) throws SQLException {
    Helper loan = findLoan(call.helper());
    checkConfiguration(loan, call, effects);
    checkLocks(call, effects);
    if (effects.has(Kind.RECALLS)) {
      checkRecall(loan, call.first(), effects);
    }
    senders.add(loan);
    lastSender = loan;
    for (Matcher found = SAVEPOINT.matcher(effects.code); found.find(); ) {
      Object name = Effects.toKey(found.group(3));
      if (found.group(1) != null) {
        releaseSavepoint(name);
      } else if (found.group(2) != null) {
        checkRollback(call.helper(), name);
      } else {
        addSavepoint(call.helper(), name);
      }
    }
    if (effects.mayWrite) {
      marks.stream().filter(mark -> mark.loan != loan)
          .forEach(mark -> mark.foreignWrite = call.first());
    }
    recordWrites(loan, effects);
  }

  private void recordWrites(Helper loan, Effects effects) {
    boolean takesValue = effects.calls.contains("nextval") || effects.calls.contains("setval");
    if (effects.written.isEmpty() && !takesValue) {
      return;
    }
    inserts.replaceAll((key, old) -> key == loan ? old : new Inserts(old.tables, true, true));
    Inserts own = inserts.get(loan);
    if (own == null || takesValue || !Collections.disjoint(effects.words, INSERTING)) {
      // The empty name matches every sequence.
      inserts.put(loan, new Inserts(
          takesValue ? Set.of("") : effects.written, false, own != null && own.isAnyReplaced));
    }
  }

  /** Helpers in other threads have ended by now, because the statement has waited for its turn. */
  private void checkLocks(Sender.Texts call, Effects effects) throws SQLException {
    Helper helper = call.helper();
    for (Map.Entry<Helper, HeldLocks> held : locks.entrySet()) {
      if (held.getKey().loan == findLoan(helper)) {
        held.getValue().removeKeys(call, effects);
      } else if (held.getValue().isTriedBy(call, effects)) {
        throw branch.refuse(Helper.quote(call.first()) + " would not notice the locks of another "
            + "open helper, because helpers share one session: end that helper first, or send the "
            + "statement on its connection");
      }
    }
    if (Helper.isInner(helper)) {
      findLocks(helper).addTables(effects);
    }
    if (helper != null && effects.all.contains(new Effect(Kind.ADVISES, "session"))) {
      findLocks(helper.loan).addKey(call, effects);
    } else if (Helper.isInner(helper) && effects.has(Kind.ADVISES)) {
      findLocks(helper).addKey(call, effects);
    }
  }

  private HeldLocks findLocks(Helper holder) {
    return locks.computeIfAbsent(holder, unused -> new HeldLocks());
  }

  /** A wrapper may send the same configuration on each connection, so that is no conflict. */
  private void checkConfiguration(Helper loan, Sender.Texts call, Effects effects)
      throws SQLException {
    boolean isResult = !effects.variables.isEmpty() && effects.assignsResults();
    boolean configures = !effects.variables.isEmpty() && !isResult;
    for (Map.Entry<String, Setting> entry : settings.entrySet()) {
      Setting last = entry.getValue();
      Setting own = ownSettings.getOrDefault(loan, Map.of()).get(entry.getKey());
      boolean isChanged;
      if (own == null) {
        // A user variable does not affect a sender that has never set it.
        isChanged = !configures && last.loan != null && ownSettings.containsKey(last.loan)
            && !entry.getKey().startsWith("@");
      } else if (effects.readVariables.contains(entry.getKey())) {
        isChanged = own != last && (own.isComputed || !own.repeats(last));
      } else {
        isChanged = !configures && !own.isResult && !own.repeats(last); // A view may read it.
      }
      if (isChanged) {
        throw branch.refuse(Helper.quote(call.first()) + " would run with the session's state "
            + "after " + Helper.quote(last.text) + ", which was sent on another connection: "
            + "helpers share one session, so " + (own == null
                ? "close that connection first"
                : "send " + Helper.quote(own.text) + " again"));
      }
    }
    if (!effects.variables.isEmpty()) {
      Setting setting = new Setting(loan, call.first(), call.rows().get(0).toString(),
          isResult || !effects.calls.isEmpty() || !effects.readVariables.isEmpty(), isResult);
      for (String name : effects.variables) {
        settings.put(name, setting);
        ownSettings.computeIfAbsent(loan, unused -> new HashMap<>()).put(name, setting);
      }
    }
  }

  /** Reports whether a statement of the transaction has assigned a variable of MySQL. */
  synchronized boolean hasAssigned(String variable) {
    return settings.containsKey(variable);
  }

  private void checkRecall(Helper loan, String text, Effects effects) throws SQLException {
    Inserts last = inserts.get(loan);
    boolean isReplaced;
    if (effects.calls.contains("found_rows") || effects.calls.contains("row_count")) {
      isReplaced = lastSender != loan && senders.contains(loan);
    } else if (last != null && !last.isLastReplaced && effects.calls.contains("currval")) {
      // The sequence may be that of an earlier insert, unless it is named after the last table.
      isReplaced = last.isAnyReplaced
          && last.tables.stream().noneMatch(text.toLowerCase(Locale.ROOT)::contains);
    } else {
      isReplaced = last != null && last.isLastReplaced;
    }
    if (isReplaced) {
      throw branch.refuse(Helper.quote(text) + " would return the value of another helper, which "
          + "has used the session since: use getGeneratedKeys, the update count or RETURNING");
    }
  }

  synchronized void addSavepoint(Helper helper, Object name) {
    marks.add(new Mark(findLoan(helper), name));
  }

  synchronized void releaseSavepoint(Object name) {
    int index = findMark(name);
    if (index >= 0) {
      marks.subList(index, marks.size()).clear();
    }
  }

  /** A savepoint of the outer block is meant to cover the work of helpers too. */
  synchronized void checkRollback(Helper helper, Object name) throws SQLException {
    int index = findMark(name);
    if (index < 0) {
      return;
    }
    Mark mark = marks.get(index);
    if (Helper.isInner(helper) && mark.loan != helper.loan) {
      throw branch.refuse("a helper rolls back to the savepoint " + name + ", but another helper "
          + "has set a savepoint of that name: release that savepoint, or use another name");
    }
    if (Helper.isInner(helper) && mark.foreignWrite != null) {
      throw branch.refuse("a helper's rollback to its savepoint would also undo "
          + Helper.quote(mark.foreignWrite) + ", which was sent on another connection: move that "
          + "statement out of the savepoint");
    }
    marks.subList(index + 1, marks.size()).clear();
  }

  private int findMark(Object name) {
    int index = marks.size() - 1;
    while (index >= 0 && !marks.get(index).name.equals(name)) {
      index--;
    }
    return index;
  }

  synchronized void forget(Helper helper) {
    inserts.remove(helper);
    locks.remove(helper);
    senders.remove(helper);
    ownSettings.remove(helper);
  }
}
