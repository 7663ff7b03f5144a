package io.github.gaveltx;

import java.util.List;
import java.util.function.Predicate;

/**
 * The methods of the coordinator. A gateway can answer any request with status 200, so each method
 * has a check that recognizes the coordinator's response.
 */
enum Rpc {
  BEGIN("TransactionService/BeginTransaction",
      r -> hasId(r) && (hasBranches(r) || r.has("existing"))),
  BEGIN_EMPTY("TransactionService/BeginTransaction", Rpc::hasId),
  ENLIST("TransactionService/EnlistBranch", Rpc::hasBranches),
  AWAIT_RELEASE("TransactionService/EnlistBranch", r -> readOutcome(r).startsWith("OUTCOME_")),
  COMMIT("TransactionService/CommitTransaction", r -> readOutcome(r).equals("OUTCOME_COMMITTED")),
  GRANT("TransactionService/CommitTransaction", r -> r.get("grant").has("decision")),
  ROLLBACK("TransactionService/RollbackTransaction", r -> readOutcome(r).startsWith("OUTCOME_")),
  EXECUTE("TransactionService/ExecuteTransaction", r -> readOutcome(r).equals("OUTCOME_COMMITTED")),
  GET("TransactionService/GetTransaction", r -> readOutcome(r).startsWith("OUTCOME_")),
  AWAIT_DEADLOCK("TransactionService/AwaitDeadlock", r -> !r.list("cycle").isEmpty()),
  AWAIT_COMMITS("TransactionService/AwaitCommits", Json::isEmptyObject),
  OPEN_SNAPSHOTS("TransactionService/OpenSnapshots", r -> !r.list("snapshots").isEmpty()),
  RELEASE_SNAPSHOTS("TransactionService/ReleaseSnapshots", Json::isEmptyObject),
  REPORT_FAILURES("TransactionService/ReportFailures", Json::isEmptyObject),
  KEEP_ALIVE("TransactionService/KeepAlive", r -> r.isEmptyObject() || r.has("absentCalls")),
  ACQUIRE_LOCK("LockService/AcquireLock", r -> r.get("lock").text("token").matches("\\d{1,19}")),
  RENEW_LOCK("LockService/RenewLock", r -> !r.get("lock").text("token").isEmpty()),
  RELEASE_LOCK("LockService/ReleaseLock", Json::isEmptyObject);

  final String path;
  private final Predicate<Json> check;

  Rpc(String name, Predicate<Json> check) {
    this.path = "/gavel.v1." + name;
    this.check = check;
  }

  /** Reports whether the method waits for databases to catch up. */
  boolean isForIsolation() {
    return this == AWAIT_COMMITS || this == OPEN_SNAPSHOTS;
  }

  boolean isValid(Json response) {
    return check.test(response);
  }

  private static String readOutcome(Json response) {
    return response.get("transaction").text("outcome");
  }

  private static boolean hasId(Json response) {
    return response.text("transactionId").length() == 36;
  }

  private static boolean hasBranches(Json response) {
    List<Json> branches = response.list("branches");
    return !branches.isEmpty() && branches.stream().allMatch(branch -> branch.has("resource"));
  }
}
