package io.github.gaveltx;

import io.github.gaveltx.Effects.Kind;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Refuses a statement whose result depends on session state that another sender has changed, and
 * that the client cannot restore: savepoints, generated values, and MySQL's session variables.
 * A sender is a loan or the outer block, whose key is null.
 */
final class Interference {
  private static final Pattern SAVEPOINT = Effects.compile("(?:^|;)\\s*(?:SAVEPOINT|(RELEASE)"
      + "(?:\\s+SAVEPOINT)?|(ROLLBACK)(?:\\s+\\w+)?\\s+TO(?:\\s+SAVEPOINT)?)\\s+([^\\s;]+)");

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

  /** The tables of a sender's last write, and those that other senders have written since. */
  private record Writes(Set<String> own, Set<String> foreign) {}

  /** A statement that has assigned a variable of MySQL. */
  private record Setting(Helper loan, String text, String parameters) {
    boolean repeats(Setting other) {
      return text.equals(other.text) && parameters.equals(other.parameters);
    }
  }

  private final Branch branch;
  /** The open savepoints, the outermost first. */
  private final List<Mark> marks = new ArrayList<>();
  private final Map<Helper, Writes> writes = new HashMap<>();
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
    writes.put(null, new Writes(Set.of(), new HashSet<>()));
  }

  /** Checks and records a call that is about to be sent. */
  synchronized void admit(Sender.Texts call, Effects effects) throws SQLException {
    Helper loan = findLoan(call.helper());
    checkConfiguration(loan, call, effects);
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
    if (!effects.written.isEmpty()) {
      writes.values().forEach(other -> other.foreign.addAll(effects.written));
      writes.put(loan, new Writes(effects.written, new HashSet<>()));
    }
  }

  /** A wrapper may send the same configuration on each connection, so that is no conflict. */
  private void checkConfiguration(Helper loan, Sender.Texts call, Effects effects)
      throws SQLException {
    if (!effects.variables.isEmpty()) {
      Setting setting = new Setting(loan, call.first(), call.rows().get(0).toString());
      for (String name : effects.variables) {
        settings.put(name, setting);
        ownSettings.computeIfAbsent(loan, unused -> new HashMap<>()).put(name, setting);
      }
      return;
    }
    for (Map.Entry<String, Setting> entry : settings.entrySet()) {
      Setting last = entry.getValue();
      Setting own = ownSettings.getOrDefault(loan, Map.of()).get(entry.getKey());
      // A user variable does not affect a sender that has never set it.
      boolean isPrivate = last.loan != null && ownSettings.containsKey(last.loan)
          && !entry.getKey().startsWith("@");
      if (own == null ? isPrivate : !own.repeats(last)) {
        throw branch.refuse(Helper.quote(call.first()) + " would run with the session's state "
            + "after " + Helper.quote(last.text) + ", which was sent on another connection: "
            + "helpers share one session, so " + (own == null
                ? "close that connection first"
                : "send " + Helper.quote(own.text) + " again"));
      }
    }
  }

  private void checkRecall(Helper loan, String text, Effects effects) throws SQLException {
    Writes last = writes.get(loan);
    boolean isReplaced;
    if (effects.calls.contains("found_rows") || effects.calls.contains("row_count")) {
      isReplaced = lastSender != loan && senders.contains(loan);
    } else if (effects.calls.contains("currval")) {
      // Only a write to the same table is likely to advance the sequence.
      isReplaced = last != null && !Collections.disjoint(last.own, last.foreign);
    } else {
      isReplaced = last != null && !last.foreign.isEmpty();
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

  synchronized void forget(Helper loan) {
    writes.remove(loan);
    senders.remove(loan);
    ownSettings.remove(loan);
  }
}
