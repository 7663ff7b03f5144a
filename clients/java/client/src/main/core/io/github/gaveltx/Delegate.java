package io.github.gaveltx;

import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;

/**
 * The branch that decides its transaction. It stays open while the others prepare, and then commits
 * a marker with their votes, if the coordinator has granted that.
 */
interface Delegate {
  /** The marker was refused, because the coordinator has rolled the transaction back. */
  final class DecidedException extends SQLException {
    private static final long serialVersionUID = 1;

    DecidedException(String message, SQLException cause) {
      super(message, "40001", cause);
    }
  }

  Branch branch();

  /** Fails the transaction if work has left the branch. It precedes every prepare. */
  default void checkContinuity() throws GavelException {}

  /**
   * Commits the branch with the grant's marker. After an error, nothing was committed unless {@link
   * #mayHaveCommittedMarker} says so.
   *
   * @param limit is the time after which the connection is closed
   */
  void commitGranted(Json grant, Duration limit) throws SQLException;

  boolean mayHaveCommittedMarker();

  /** Returns the evidence if the marker is known to be committed, and otherwise null. */
  Map<String, ?> findProof();

  /**
   * Returns an error that came from the COMMIT or from a later statement, and has left the session
   * usable. Otherwise it returns null.
   */
  default SQLException findLateError() {
    return null;
  }
}
