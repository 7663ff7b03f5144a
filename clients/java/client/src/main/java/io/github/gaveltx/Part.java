package io.github.gaveltx;

import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.regex.Pattern;

/**
 * The share of one request in its caller's transaction. The middleware of a server passes it to
 * {@link Gavel#begin(Options, Part)}, runs the handler, and commits or closes that transaction.
 *
 * <pre>
 *   commit:  prepare ──▶ release the connections ──▶ respond with the votes ──▶ await the outcome
 *   close:   roll back; the middleware then responds with an error and {@link #voteNo}
 * </pre>
 *
 * A part never decides. Its commit waits for the caller's decision, so the hooks and caches of a
 * framework see the true outcome. A branch at MariaDB keeps its connection until then.
 */
public final class Part {
  private static final Pattern ID =
      Pattern.compile("[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}");
  private static final Pattern MILLIS = Pattern.compile("0*[1-9][0-9]{0,17}");
  private static final long MAX_MILLIS = Duration.ofDays(1).toMillis();
  /** A statement in a failed transaction and a stray rollback must not hide the first error. */
  private static final List<String> FOLLOW_UP_STATES = List.of("25P02", "2D000");

  final String id;
  /** A repeated request gets other branches. Their votes never arrive, so nothing commits twice. */
  final String name = UUID.randomUUID().toString();
  /** The retryable refusal of a branch, or null. */
  volatile GavelException transientRefusal;

  /** It is null if the request has no deadline. */
  private final Duration timeout;
  private final Consumer<String> responder;
  private volatile Enlistment enlistment;
  /** The framework may turn this error into a response, which hides the SQLSTATE. */
  private volatile SQLException lastError;

  /**
   * Reads the headers of a request.
   *
   * @param ids are the values of {@link ServiceCall#ID_HEADER}
   * @param deadlines are the values of {@link ServiceCall#DEADLINE_HEADER}
   * @param responder must send the whole response, with its argument in {@link
   *     ServiceCall#VOTES_HEADER}. If it throws, the outcome is unknown.
   * @throws IllegalArgumentException for a malformed header. Respond with status 400.
   */
  public Part(List<String> ids, List<String> deadlines, Consumer<String> responder) {
    this.id = readHeader(ids, ID, ServiceCall.ID_HEADER + " must be one transaction id");
    this.timeout = deadlines.isEmpty() ? null : readTimeout(deadlines);
    this.responder = Objects.requireNonNull(responder, "responder");
  }

  private static Duration readTimeout(List<String> values) {
    String millis = readHeader(values, MILLIS,
        ServiceCall.DEADLINE_HEADER + " must be one positive number of milliseconds");
    return Duration.ofMillis(Math.min(Long.parseLong(millis), MAX_MILLIS));
  }

  private static String readHeader(List<String> values, Pattern format, String rule) {
    List<String> unique = values.stream().map(v -> v.toLowerCase(Locale.ROOT)).distinct().toList();
    if (unique.size() != 1 || !format.matcher(unique.get(0)).matches()) {
      throw new IllegalArgumentException(rule);
    }
    return unique.get(0);
  }

  Options applyDeadline(Options options) {
    return timeout == null ? options : options.withTimeout(timeout);
  }

  /** The barrier counts the caller's earlier work. It is null without global isolation. */
  void attach(Enlistment enlistment, Barrier caller) {
    if (this.enlistment != null) {
      throw new IllegalStateException("the part has already begun");
    }
    this.enlistment = enlistment;
    if (caller != null) {
      caller.beginStatement();
      caller.endStatement();
    }
  }

  void recordError(SQLException error) {
    // Hibernate rolls its connection back after a failed flush.
    if (lastError == null || !FOLLOW_UP_STATES.contains(String.valueOf(error.getSQLState()))) {
      lastError = error;
    }
  }

  void sendVotes() throws GavelException {
    try {
      responder.accept(BranchVote.encode(id, enlistment.listVotes()));
    } catch (RuntimeException e) {
      throw new InDoubtException(id, e.getMessage()).causedBy(e);
    }
  }

  /**
   * Returns the value of {@link ServiceCall#VOTES_HEADER} after a rollback. The value is empty if
   * the part has no branch and has met no transient refusal, because the caller could commit on a
   * list without a No.
   */
  public String voteNo(String reason) {
    // Only the SQLSTATE of a vote makes the caller retry, and a refused branch has no number.
    SQLException error = transientRefusal == null
        ? lastError
        : new SQLException(transientRefusal.getMessage(), "40001");
    String text = error == null ? reason : reason + ": " + error.getMessage();
    String sqlState = error == null ? "" : Objects.toString(error.getSQLState(), "");
    List<BranchVote> votes = enlistment == null ? List.of() : enlistment.listVotes().stream()
        .map(vote -> new BranchVote(
            vote.branch(), BranchVote.Kind.NO, vote.evidence(), text, sqlState))
        .toList();
    if (votes.isEmpty() && transientRefusal != null) {
      votes = List.of(
          new BranchVote(BranchVote.MAX_BRANCHES, BranchVote.Kind.NO, Map.of(), text, sqlState));
    }
    return votes.isEmpty() ? "" : BranchVote.encode(id, votes);
  }
}
