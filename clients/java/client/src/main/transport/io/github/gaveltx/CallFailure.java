package io.github.gaveltx;

import java.util.Set;

/** A call of a coordinator that was refused, or not answered. */
final class CallFailure extends Exception {
  private static final long serialVersionUID = 1;

  private static final Set<String> FINAL = Set.of("invalid_argument", "not_found", "already_exists",
      "permission_denied", "failed_precondition", "unimplemented", "unauthenticated");
  /** After any other reason, the call has changed nothing. */
  private static final Set<String> UNCERTAIN = Set.of("OUTCOME_UNKNOWN", "IDEMPOTENCY_KEY_BUSY");

  private final String code;
  private final transient Json info;
  private boolean isSent = true;

  /** Takes the code of gRPC, or "" for a call without an answer. */
  CallFailure(String message, String code, Throwable cause) {
    super(message, cause);
    this.code = code;
    this.info = Json.EMPTY;
  }

  CallFailure(Json answer, String fallback) {
    super(answer.text("message").isEmpty() ? fallback : answer.text("message"));
    this.code = answer.text("code");
    this.info = answer.list("details").stream()
        .filter(detail -> detail.text("type").equals("google.rpc.ErrorInfo"))
        .findFirst().orElse(Json.EMPTY).get("debug");
  }

  /** Returns the failure of a call whose request has not left this process. */
  static CallFailure notSent(String message, String code, Throwable cause) {
    CallFailure failure = new CallFailure(message, code, cause);
    failure.isSent = false;
    return failure;
  }

  boolean mayHaveRun() {
    return isSent && (reason().isEmpty() ? !isFinal() : UNCERTAIN.contains(reason()));
  }

  String reason() {
    return info.text("reason");
  }

  Json metadata() {
    return info.get("metadata");
  }

  /** Reports whether the answer says how the transaction has ended. A gateway has no reason. */
  boolean isOutcome() {
    return code.equals("aborted") && !reason().isEmpty() || reason().equals(Outcomes.HEURISTIC);
  }

  boolean isRollback() {
    return isOutcome() && !reason().equals(Outcomes.HEURISTIC);
  }

  /** Reports whether a wait has ended because a database or the coordinator lags. */
  boolean isLag() {
    return Set.of("RESOURCE_UNAVAILABLE", "OVERLOADED", "READ_EXPIRED").contains(reason());
  }

  /** Reports whether the serving coordinator has lost contact with a database. */
  boolean isOutage() {
    return metadata().text("outage").equals("true");
  }

  /** Reports whether repeating the call is useless. A fenced coordinator has a successor. */
  boolean isFinal() {
    return isOutcome() || FINAL.contains(code) && !reason().equals("FENCED");
  }
}
