package io.github.gaveltx;

import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * An HTTP request that carries a transaction to another service, which joins as a {@link Part}. An
 * interceptor sends the {@link #headers}, and then calls {@link #finish} or {@link #fail} from any
 * thread. The transaction can commit only if every call has finished successfully.
 */
public final class ServiceCall {
  /** The request header with the id of the transaction. */
  public static final String ID_HEADER = "Gavel-Transaction-Id";
  /** The request header with the milliseconds that the service may take. */
  public static final String DEADLINE_HEADER = "Gavel-Deadline";
  /** The response header with the votes of the service. */
  public static final String VOTES_HEADER = "Gavel-Votes";

  /** The service times out this much earlier, so the caller receives the cause of a wait. */
  private static final long RESPONSE_MARGIN_MILLIS = 250;

  private final Transaction transaction;
  private final RemoteVotes remoteVotes;
  private final String target;
  /** Counts the call as a statement at another branch. It is null without global isolation. */
  private final Barrier barrier;
  private final AtomicBoolean isFinished = new AtomicBoolean();

  ServiceCall(Transaction transaction, RemoteVotes remoteVotes, String target) {
    this.transaction = transaction;
    this.remoteVotes = remoteVotes;
    this.target = target;
    this.barrier = transaction.addBarrier();
    remoteVotes.beginCall();
    if (barrier != null) {
      barrier.beginStatement();
    }
  }

  /** Returns the headers to set in the request. In test mode there are none. */
  public Map<String, String> headers() {
    long left = transaction.deadline.left().toMillis();
    return transaction.isTest ? Map.of() : Map.of(ID_HEADER, transaction.id(),
        "Gavel-Votes-In", "header", // Java's HTTP clients cannot read trailers.
        DEADLINE_HEADER, Long.toString(left - Math.min(left / 10, RESPONSE_MARGIN_MILLIS)));
  }

  /**
   * Ends the call with its response. A status of 400 or above fails the transaction, but this
   * method returns, so the application can read the response.
   *
   * @param votes are the values of {@link #VOTES_HEADER}
   * @throws GavelException if the transaction cannot commit although the status is below 400, or if
   *     the service reports a conflict after which the transaction should be retried
   */
  public void finish(int status, List<String> votes) throws GavelException {
    if (isFinished.getAndSet(true)) {
      throw new IllegalStateException("the call has already finished");
    }
    if (barrier != null) {
      barrier.endStatement();
    }
    transaction.checkOpen();
    try {
      acceptVotes(status, votes);
    } catch (SQLException e) {
      fail(e);
      if (status < 400 || Outcomes.isRetryable(e)) {
        transaction.checkNotFailed();
      }
    }
  }

  /** Ends a call that has no response. The transaction rolls back. */
  public void fail(Throwable error) {
    transaction.failAt(target, error);
  }

  private void acceptVotes(int status, List<String> values) throws SQLException {
    String answered = "the service answered with status " + status;
    try {
      List<BranchVote> votes = transaction.isTest ? List.of() : decodeVotes(values);
      for (BranchVote vote : votes) {
        if (vote.kind() == BranchVote.Kind.NO) {
          throw new SQLException("the service voted No: " + vote.reason(), vote.sqlState());
        }
      }
      if (status >= 400) {
        throw new SQLException(answered);
      }
      remoteVotes.add(votes);
    } catch (IllegalArgumentException e) {
      // A service that has failed before its first statement has no votes.
      throw new SQLException(status >= 400 ? answered : answered + ", but " + e.getMessage());
    }
  }

  private List<BranchVote> decodeVotes(List<String> values) {
    if (values.size() != 1) {
      throw new IllegalArgumentException("the response must have one header " + VOTES_HEADER
          + " (got " + values.size() + "): install gavel's middleware in the service and do not "
          + "stream its response, or make the call outside the transaction");
    }
    return BranchVote.decode(transaction.id(), values.get(0));
  }
}
