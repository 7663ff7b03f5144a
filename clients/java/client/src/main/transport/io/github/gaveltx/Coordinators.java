package io.github.gaveltx;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;

/** The JSON API of the coordinators that share a log. One of them serves, and the others refuse. */
final class Coordinators {
  /** The header line of a transaction that may hold rows already. */
  static final String HAS_WORK = "Gavel-Has-Work: 1\r\n";

  private static final String NO_ID = "00000001-0001-8001-8000-000100000001";
  private static final long MIN_ATTEMPT_MILLIS = 1000;
  /**
   * How often a call that ends a transaction asks standbys after its time is over. A proxy may
   * choose another coordinator for each request, and a stopping owner waits for a transaction that
   * has not ended.
   */
  private static final int MAX_LATE_ENDINGS = 32;

  /** It changes with the token, and after each sign that another coordinator may serve. */
  record Epoch(int failures, String token) {}

  private final List<Endpoint> endpoints;
  private final Supplier<String> token;
  private final KeepAlive keepAlive;
  private final AtomicInteger serving = new AtomicInteger();
  private final AtomicInteger failures = new AtomicInteger();

  /** Takes null for the system's authorities. */
  Coordinators(
      List<String> urls, Supplier<SSLContext> tls, Supplier<String> token, Background background) {
    if (urls.isEmpty()) {
      throw new IllegalArgumentException("address must name a coordinator");
    }
    this.endpoints = urls.stream().map(url -> new Endpoint(url, tls, background)).toList();
    this.token = token;
    this.keepAlive = new KeepAlive(this::sendKeepAlive, background);
  }

  void closeIdle() {
    keepAlive.stopIfIdle();
    endpoints.forEach(Endpoint::closeIdle);
  }

  /** Returns the token for a header, or "" for null. The error does not reveal the token. */
  static String checkToken(String token) {
    String text = token == null ? "" : token.strip();
    if (text.chars().anyMatch(c -> c < ' ' || c > '~')) {
      throw new IllegalArgumentException("token must be printable ASCII");
    }
    return text;
  }

  private String readToken() throws CallFailure {
    try {
      return checkToken(token.get());
    } catch (RuntimeException e) {
      // After a commit was sent, an unchecked exception would be taken for a rollback.
      throw CallFailure.notSent("the token supplier failed: " + e, "", e);
    }
  }

  Epoch epoch() {
    try {
      return new Epoch(failures.get(), readToken());
    } catch (CallFailure failure) {
      // No prefetched transaction matches. The next call retries the supplier, or reports it.
      return new Epoch(failures.incrementAndGet(), "");
    }
  }

  /** Limits an attempt, so a silent coordinator leaves a part of {@code total} for the others. */
  Duration limitAttempt(Duration attempt, Duration total) {
    long share = Math.max(total.toMillis() / endpoints.size(), MIN_ATTEMPT_MILLIS);
    return endpoints.size() > 1 && share < attempt.toMillis() ? Duration.ofMillis(share) : attempt;
  }

  /**
   * Makes a call at each coordinator in turn, until it has a definite answer or the end has passed.
   * Each attempt gets a new request, and may take as long as {@code attempt}.
   */
  Json ask(Rpc rpc, Supplier<Map<String, ?>> request, Duration attempt, Deadline end)
      throws CallFailure, InterruptedException {
    return ask(rpc, () -> "", request, attempt, end);
  }

  Json ask(Rpc rpc, Supplier<String> headers, Supplier<Map<String, ?>> request,
      Duration attempt, Deadline end) throws CallFailure, InterruptedException {
    return ask(rpc, headers, request, attempt, end, false);
  }

  private Json ask(Rpc rpc, Supplier<String> headers, Supplier<Map<String, ?>> request,
      Duration attempt, Deadline end, boolean isOptional) throws CallFailure, InterruptedException {
    int lateCalls = 0;
    KeepAlive.Attempt tracked = new KeepAlive.Attempt(true);
    for (Backoff backoff = new Backoff(); ; tracked = tracked.next()) {
      int at = serving.get();
      String lines = headers.get();
      try {
        return sendAttempt(at, rpc, lines, request.get(), attempt, tracked);
      } catch (CallFailure failure) {
        if (failure.isFinal()) {
          throw failure;
        }
        if (rpc.isForIsolation() && failure.isLag()) {
          throw failure; // This coordinator serves, and has waited already.
        }
        if (!failure.isOutage()) {
          skipCoordinator(at);
        } else if (isOptional) {
          return null;
        } else if (lines.contains(HAS_WORK)) {
          throw failure; // A retry would keep the rows locked.
        }
        // A process that was paused must not give up on the word of a standby.
        if (!end.hasPassed()) {
          backoff.pause();
        } else if (!canRepeatLate(rpc, failure, ++lateCalls)) {
          throw failure;
        }
      }
    }
  }

  /** Reports whether a call without time left makes another attempt. */
  private boolean canRepeatLate(Rpc rpc, CallFailure failure, int lateCalls) {
    return failure.reason().equals("STANDBY")
        && lateCalls < Math.max(endpoints.size(), isEnding(rpc) ? MAX_LATE_ENDINGS : 0);
  }

  private static boolean isEnding(Rpc rpc) {
    return rpc == Rpc.COMMIT || rpc == Rpc.ROLLBACK;
  }

  /** Sends later calls to the next coordinator, unless another thread has done so. */
  private void skipCoordinator(int at) {
    failures.incrementAndGet();
    serving.compareAndSet(at, (at + 1) % endpoints.size());
  }

  /**
   * Asks like {@link #ask}, and leaves an interrupt for the caller. It is for calls that end
   * something: giving up would leave an outcome unknown, or rows locked. Only the first attempt has
   * the headers.
   */
  Json insist(Rpc rpc, String headers, Map<String, ?> request, Duration attempt, Deadline end)
      throws CallFailure {
    AtomicReference<String> unsent = new AtomicReference<>(headers);
    boolean interrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          return ask(rpc, () -> unsent.getAndSet(""), () -> request, attempt, end);
        } catch (InterruptedException e) {
          interrupted = true;
          if (end.hasPassed()) {
            throw new CallFailure("the thread was interrupted", "", e);
          }
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Makes a call that decides nothing. An interrupt refuses it, and stays set. */
  Json request(Rpc rpc, String headers, Supplier<Map<String, ?>> request, Duration attempt,
      Deadline end) throws GavelException {
    return request(rpc, headers, request, attempt, end, false);
  }

  /** An optional call returns null at once if a database that it names has an outage. */
  Json request(Rpc rpc, String headers, Supplier<Map<String, ?>> request, Duration attempt,
      Deadline end, boolean isOptional) throws GavelException {
    try {
      return ask(rpc, () -> headers, request, attempt, end, isOptional);
    } catch (CallFailure failure) {
      throw Outcomes.of(failure);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new RefusedException("the thread was interrupted").causedBy(e);
    }
  }

  /** Delivers a request at most once. A failure does not change the address of other calls. */
  void notifyOnce(Rpc rpc, Map<String, ?> request, Duration limit) throws CallFailure {
    int first = serving.get();
    for (int calls = 0; ; ) {
      try {
        callOnce((first + calls) % endpoints.size(), rpc, request, limit);
        return;
      } catch (CallFailure failure) {
        if (!canRepeatLate(rpc, failure, ++calls)) {
          throw failure;
        }
      }
    }
  }

  /** Is like {@link #notifyOnce}, but tries the next address if the call has had no effect. */
  void notifyOwner(Rpc rpc, Map<String, ?> request, Deadline end) throws CallFailure {
    int first = serving.get();
    for (int i = 0; ; i++) {
      try {
        callOnce((first + i) % endpoints.size(), rpc, request, end.left());
        return;
      } catch (CallFailure failure) {
        if (failure.mayHaveRun() || failure.isFinal() || failure.isOutage()
            || i + 1 == endpoints.size()) {
          throw failure;
        }
      }
    }
  }

  /** Asks about a transaction of another log. Only the coordinator in charge looks at the id. */
  void ping(Duration limit) throws GavelException {
    int first = serving.get();
    CallFailure last = null;
    for (int i = 0; i < endpoints.size(); i++) {
      try {
        callOnce((first + i) % endpoints.size(), Rpc.GET, Map.of("transactionId", NO_ID), limit);
        return;
      } catch (CallFailure failure) {
        if (failure.reason().equals("FOREIGN_TRANSACTION")) {
          return;
        }
        if (last == null || !failure.reason().equals("STANDBY")) {
          last = failure;
        }
      }
    }
    throw Outcomes.of(last);
  }

  private void callOnce(int at, Rpc rpc, Map<String, ?> request, Duration limit)
      throws CallFailure {
    try {
      sendAttempt(at, rpc, "", request, limit, new KeepAlive.Attempt(false));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new CallFailure("the thread was interrupted", "", e);
    }
  }

  /**
   * Calls ExecuteTransaction with an idempotency key. It looks for a coordinator until {@code
   * connectEnd}. Once an attempt may have run, a refusal proves nothing, so it asks for the outcome
   * until {@code end}.
   */
  Json execute(Request request, Duration attempt, Deadline connectEnd, Deadline end)
      throws GavelException {
    String key = request.key.isEmpty() ? UUID.randomUUID().toString() : request.key;
    Map<String, ?> body = request.encode(key);
    boolean mayHaveRun = false;
    KeepAlive.Attempt tracked = new KeepAlive.Attempt(true);
    try {
      for (Backoff backoff = new Backoff(); ; backoff.pause(), tracked = tracked.next()) {
        int at = serving.get();
        try {
          return sendAttempt(at, Rpc.EXECUTE, "", body, attempt, tracked);
        } catch (CallFailure failure) {
          mayHaveRun |= failure.mayHaveRun();
          if (!failure.isFinal() && !failure.isOutage()) {
            skipCoordinator(at);
          }
          if (failure.isOutcome() || !mayHaveRun && (failure.isFinal() || connectEnd.hasPassed())) {
            throw Outcomes.of(failure);
          }
          if (mayHaveRun && end.hasPassed()) {
            throw InDoubtException.ofRequest(key, failure.getMessage()).causedBy(failure);
          }
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw InDoubtException.ofRequest(key, "the thread was interrupted").causedBy(e);
    }
  }

  private Json sendAttempt(int at, Rpc rpc, String headers, Map<String, ?> body, Duration limit,
      KeepAlive.Attempt attempt) throws CallFailure, InterruptedException {
    Endpoint endpoint = endpoints.get(at);
    String bearer = readToken();
    String endedId = isEnding(rpc) ? String.valueOf(body.get("transactionId")) : "";
    try {
      String lines = headers + formatAuthorization(bearer) + keepAlive.startAttempt(attempt);
      HttpConnection.Response response =
          endpoint.post(rpc.path, lines, Json.write(body), limit, attempt);
      Json answer = decodeResponse(endpoint, rpc, body, response);
      keepAlive.recordSuccess(response.isTracked() ? new KeepAlive.Route(at, bearer) : null,
          endedId, rpc == Rpc.BEGIN || rpc == Rpc.BEGIN_EMPTY ? answer : answer.get("next"));
      return answer;
    } catch (CallFailure failure) {
      boolean isFinal = failure.getCause() instanceof HttpConnection.WrongAddressException
          && endpoints.stream().allMatch(other -> other.isWrongAddress);
      throw isFinal
          ? CallFailure.notSent(failure.getMessage(), "failed_precondition", null)
          : failure;
    } finally {
      keepAlive.endAttempt(attempt, endedId);
    }
  }

  private Json sendKeepAlive(KeepAlive.Route route, Map<String, ?> body, Duration limit)
      throws CallFailure, InterruptedException {
    Endpoint endpoint = endpoints.get(Math.floorMod(route.index(), endpoints.size()));
    String headers = formatAuthorization(route.token() == null ? readToken() : route.token());
    return decodeResponse(endpoint, Rpc.KEEP_ALIVE, body,
        endpoint.post(Rpc.KEEP_ALIVE.path, headers, Json.write(body), limit));
  }

  private static String formatAuthorization(String bearer) {
    return bearer.isEmpty() ? "" : "Authorization: Bearer " + bearer + "\r\n";
  }

  private static Json decodeResponse(Endpoint endpoint, Rpc rpc, Map<String, ?> body,
      HttpConnection.Response response) throws CallFailure {
    if (response.status() == 413) {
      throw new CallFailure("the request is too large", "invalid_argument", null);
    }
    String status = endpoint.url + " answered HTTP " + response.status();
    try {
      Json answer = Json.parse(response.body());
      if (response.status() != 200) {
        CallFailure failure = new CallFailure(answer, status);
        checkCommitId(rpc, body, failure.metadata().text("transaction_id"));
        throw failure;
      }
      checkCommitId(rpc, body, answer.get("transaction").text("transactionId"));
      if (!rpc.isValid(answer)) {
        throw new IOException("the answer is not a response of " + rpc.path);
      }
      return answer;
    } catch (IOException e) {
      boolean mayLackTls = response.status() == 400 && endpoint.url.startsWith("http:");
      throw new CallFailure(status + ", and not as a coordinator does"
          + (mayLackTls ? "; if the coordinator has TLS, use https://" : ""), "", e);
    }
  }

  private static void checkCommitId(Rpc rpc, Map<String, ?> request, String id) throws IOException {
    boolean hasDecision = rpc == Rpc.COMMIT || rpc == Rpc.GRANT || rpc == Rpc.AWAIT_RELEASE;
    if (hasDecision && !id.isEmpty() && !id.equals(request.get("transactionId"))) {
      throw new IOException("the response is about transaction " + id);
    }
  }
}
