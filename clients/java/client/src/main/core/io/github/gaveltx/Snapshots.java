package io.github.gaveltx;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;

/**
 * The global isolation level of one transaction, and the snapshots that its branches import above
 * READ_COMMITTED. docs/internals/serializable.md has the protocol. The transaction serializes the
 * calls.
 */
final class Snapshots {
  private static final String LEVELS = "global isolation above read committed ";
  static final String NO_SERVICES =
      LEVELS + "cannot span services: make the call outside the transaction, or use read committed";
  static final String NO_MYSQL =
      LEVELS + "needs PostgreSQL: use read committed with MySQL and MariaDB";

  /** A report usually has no retries. */
  private static final int READER_ATTEMPTS = 3;

  final GlobalLevel level;

  private final Gavel gavel;
  private final Options options;
  private final Enlistment enlistment;
  private final List<String> names;
  private String lease;
  /** In the order of the names. It is null until the first import. */
  private List<Json> exported;

  Snapshots(Gavel gavel, ExtendedOptions options, Enlistment enlistment) {
    this.level = gavel.resolveLevel(options);
    this.gavel = gavel;
    this.options = options.base();
    this.enlistment = enlistment;
    this.names = new ArrayList<>(new TreeSet<>(options.base().resources()));
  }

  /** Test mode has the same levels and refusals, but no coordinator that could export. */
  boolean areImported() {
    return level.usesSnapshots() && !gavel.testMode;
  }

  boolean needsMarks() {
    return level == GlobalLevel.SERIALIZABLE && !options.readOnly();
  }

  Options.Isolation branchLevel() {
    if (!level.usesSnapshots()) {
      return level == GlobalLevel.NONE ? options.isolation() : Options.Isolation.READ_COMMITTED;
    }
    return needsMarks() ? Options.Isolation.SERIALIZABLE : Options.Isolation.REPEATABLE_READ;
  }

  void checkOptions() throws RefusedException {
    Options.Isolation own =
        level == GlobalLevel.SERIALIZABLE ? Options.Isolation.SERIALIZABLE : branchLevel();
    if (options.isolation() != Options.Isolation.DEFAULT && options.isolation() != own) {
      refuse("global isolation " + level + " conflicts with the isolation level "
          + options.isolation() + ": remove that level");
      throw new RefusedException(Barrier.OTHER_LEVEL);
    }
    if (names.isEmpty()) {
      refuse(LEVELS + "needs the names of all databases: pass them to Options.over");
    }
  }

  void checkJoin(String resource, List<Lock> locks) throws RefusedException {
    if (!names.contains(resource)) {
      refuse("the transaction has snapshots of " + names + " only: name " + resource
          + " in Options.over. It must be a PostgreSQL database");
    }
    if (exported != null && !locks.isEmpty()) {
      refuse("a named lock's token must reach each database before the snapshots: call joinAll");
    }
  }

  /** Throws if the level uses snapshots. */
  void refuse(String message) throws RefusedException {
    if (level.usesSnapshots()) {
      throw new RefusedException(message);
    }
  }

  /** Returns the ExportedSnapshot of a branch. The first call opens all snapshots. */
  Json fetch(Slot slot) throws SQLException {
    if (needsMarks() && slot.readOnly()) {
      throw new RefusedException("resource " + slot.resource() + " is read-only, so its reads "
          + "cannot be validated: use a writable resource, or a read-only transaction");
    }
    for (int attempt = 1; exported == null; attempt++) {
      openAll(options.readOnly() && attempt < READER_ATTEMPTS);
    }
    return exported.get(names.indexOf(slot.resource()));
  }

  private void openAll(boolean canRetry) throws GavelException {
    boolean isReader = level == GlobalLevel.SERIALIZABLE && options.readOnly();
    try {
      Json answer = enlistment.openSnapshots(
          names, "SNAPSHOT_LEVEL_" + level + (isReader ? "_READ_ONLY" : ""));
      lease = answer.text("lease");
      exported = answer.list("snapshots");
    } catch (CallFailure failure) {
      if (!failure.isLag()) {
        throw Outcomes.of(failure);
      }
      if (!canRetry) {
        throw Outcomes.aborted(enlistment.id(), failure.getMessage(), failure.reason(), "40001");
      }
    }
  }

  /** Opens the branches that have not imported their snapshots yet. */
  void importAt(List<Branch> branches) throws SQLException {
    if (!areImported()) {
      return;
    }
    for (Branch branch : branches) {
      branch.ensureOpen();
    }
    if (branches.size() == names.size()) {
      release();
    }
  }

  /** Ends the lease in the background. It may be repeated. */
  void release() {
    String ended = lease;
    lease = null;
    if (ended == null) {
      return;
    }
    gavel.background.run(() -> {
      try {
        gavel.coordinators.notifyOwner(
            Rpc.RELEASE_SNAPSHOTS, Map.of("lease", ended), Deadline.after(Enlistment.ATTEMPT));
      } catch (CallFailure e) {
        Background.LOG.log(System.Logger.Level.DEBUG, "snapshots stay open until they expire", e);
      }
    });
  }
}
