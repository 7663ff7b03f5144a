package io.github.gaveltx.spring;

import io.github.gaveltx.AbortedException;
import io.github.gaveltx.Part;
import io.github.gaveltx.ServiceCall;
import jakarta.servlet.AsyncContext;
import jakarta.servlet.FilterChain;
import jakarta.servlet.RequestDispatcher;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpUpgradeHandler;
import java.io.IOException;
import java.util.Collections;
import java.util.Objects;
import java.util.Set;
import org.springframework.core.Ordered;
import org.springframework.transaction.TransactionStatus;
import org.springframework.web.filter.OncePerRequestFilter;

/**
 * Runs a request in the transaction of its caller, if the request has gavel's headers. An exception
 * or a status of 400 or above rolls the work back. Otherwise the work is prepared, and the response
 * carries the votes.
 *
 * <p>The thread then waits for the caller's decision. Spring and Hibernate must complete a
 * transaction on its thread, and their hooks and caches need the outcome. Only a branch at MariaDB
 * keeps its connection during that wait.
 */
public final class GavelFilter extends OncePerRequestFilter implements Ordered {
  private final GavelTransactionManager manager;

  /** Takes the starter's bean. */
  public GavelFilter(GavelTransactionManager manager) {
    this.manager = manager;
  }

  /** Returns 0, which is after Spring Security and before filters without an order. */
  @Override
  public int getOrder() {
    return 0;
  }

  /** All instances share the name, so only the outermost one joins. */
  @Override
  protected String getAlreadyFilteredAttributeName() {
    return GavelFilter.class.getName() + ALREADY_FILTERED_SUFFIX;
  }

  @Override
  protected boolean shouldNotFilter(HttpServletRequest request) {
    return request.getHeader(ServiceCall.ID_HEADER) == null;
  }

  @Override
  protected void doFilterInternal(HttpServletRequest request, HttpServletResponse original,
      FilterChain chain) throws ServletException, IOException {
    BufferedResponse response = new BufferedResponse(original, request.getMethod().equals("HEAD"));
    Part part;
    try {
      part = new Part(Collections.list(request.getHeaders(ServiceCall.ID_HEADER)),
          Collections.list(request.getHeaders(ServiceCall.DEADLINE_HEADER)),
          votes -> sendPrepared(request, response, votes));
    } catch (IllegalArgumentException e) {
      response.replace(HttpServletResponse.SC_BAD_REQUEST, e.getMessage());
      response.send("");
      return;
    }
    TransactionStatus status = manager.getTransaction(new Workflow.PartDefinition(part));
    BlockingRequest blocking = new BlockingRequest(request, response);
    try {
      chain.doFilter(blocking, response);
      response.checkSupported();
    } catch (Throwable e) {
      rollBackAfter(e, status);
      response.setVotes(part.voteNo("the handler failed"));
      throw e;
    }
    if (response.getStatus() >= HttpServletResponse.SC_BAD_REQUEST) {
      manager.rollback(status);
      response.send(part.voteNo("the handler answered with status " + response.getStatus()));
    } else if (blocking.hasHandledException) {
      manager.rollback(status);
      response.replace(HttpServletResponse.SC_CONFLICT, "the controller threw an exception, but "
          + "its exception handler answered with status " + response.getStatus());
      response.send(part.voteNo("the handler failed"));
    } else {
      commitPart(status, part, response);
    }
  }

  private void rollBackAfter(Throwable error, TransactionStatus status) {
    try {
      manager.rollback(status);
    } catch (RuntimeException heuristic) {
      heuristic.addSuppressed(error);
      throw heuristic;
    }
  }

  private void commitPart(TransactionStatus status, Part part, BufferedResponse response)
      throws IOException {
    try {
      manager.commit(status);
    } catch (RuntimeException e) {
      if (!response.isCommitted()) {
        logger.warn("the request cannot commit with its caller's transaction", e);
        response.replace(HttpServletResponse.SC_CONFLICT,
            Objects.requireNonNullElse(e.getCause(), e).toString());
        response.send(part.voteNo("the work cannot commit"));
      } else if (e.getCause() instanceof AbortedException) {
        logger.debug("the caller's transaction was rolled back", e);
      } else {
        logger.error("the completion of the caller's transaction failed after the response", e);
      }
    }
  }

  private void sendPrepared(HttpServletRequest request, BufferedResponse response, String votes) {
    // The next request on this connection would wait for this thread, which waits for the caller.
    if (request.getProtocol().startsWith("HTTP/1")) {
      response.setHeader("Connection", "close");
    }
    try {
      response.send(votes);
    } catch (IOException e) {
      logger.warn("the caller may not have received the votes", e);
      return; // The coordinator has the outcome in either case.
    }
    if (!response.isCommitted()) {
      throw new IllegalStateException(
          "another filter holds the response back: order that filter after GavelFilter");
    }
  }

  /** Refuses work that continues after the filter has returned, because it would commit alone. */
  private static final class BlockingRequest extends HttpServletRequestWrapper {
    /** Spring MVC stores a handled exception here. It removes the second after the error view. */
    private static final Set<String> EXCEPTION_ATTRIBUTES =
        Set.of("org.springframework.web.servlet.DispatcherServlet.EXCEPTION",
            RequestDispatcher.ERROR_EXCEPTION);

    private final BufferedResponse response;
    private boolean hasHandledException;

    BlockingRequest(HttpServletRequest request, BufferedResponse response) {
      super(request);
      this.response = response;
    }

    @Override
    public void setAttribute(String name, Object value) {
      super.setAttribute(name, value);
      hasHandledException |= value != null && EXCEPTION_ATTRIBUTES.contains(name);
    }

    @Override
    public AsyncContext startAsync() {
      throw response.refuse("an asynchronous handler");
    }

    @Override
    public AsyncContext startAsync(ServletRequest request, ServletResponse ignored) {
      return startAsync();
    }

    @Override
    public <T extends HttpUpgradeHandler> T upgrade(Class<T> handler) {
      throw response.refuse("a protocol upgrade");
    }
  }
}
