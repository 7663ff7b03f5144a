package io.github.gaveltx;

/** A branch ended against the decision, or nothing proves how it ended. Check the data. */
public final class HeuristicException extends GavelException {
  private static final long serialVersionUID = 1;

  HeuristicException(String message, String id) {
    super(message, id, Outcomes.HEURISTIC, null, false);
  }
}
