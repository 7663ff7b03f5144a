package io.github.gaveltx.spring;

import io.github.gaveltx.GavelException;
import io.github.gaveltx.ServiceCall;
import io.github.gaveltx.jta.GavelJta;
import io.github.gaveltx.jta.JtaTransaction;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;

/**
 * Carries the thread's transaction to the services that a RestClient calls. After a failed call the
 * transaction rolls back, even if the application catches the exception.
 */
public final class GavelInterceptor implements ClientHttpRequestInterceptor {
  private final GavelJta jta;

  /** Takes the starter's bean. */
  public GavelInterceptor(GavelJta jta) {
    this.jta = jta;
  }

  // HttpHeaders.get and remove have different signatures in Spring 6 and 7, so both are avoided.
  @Override
  public ClientHttpResponse intercept(
      HttpRequest request, byte[] body, ClientHttpRequestExecution execution) throws IOException {
    // With headers that were copied from another request, the service would join unnoticed.
    for (String name : List.of(ServiceCall.ID_HEADER, ServiceCall.DEADLINE_HEADER)) {
      if (request.getHeaders().getFirst(name) != null) {
        request.getHeaders().put(name, new ArrayList<>());
      }
    }
    JtaTransaction transaction = jta.getTransaction();
    if (transaction == null) {
      return execution.execute(request, body);
    }
    // The rest of the URL may contain secrets.
    String target = request.getMethod() + " " + request.getURI().getRawPath();
    try {
      ServiceCall call = transaction.unwrap().beginCall(target);
      jta.putResource(ServiceCall.class, call); // Earlier savepoints cannot undo the call.
      return sendRequest(call, request, body, execution);
    } catch (GavelException e) {
      throw new IOException(e.getMessage(), e);
    }
  }

  private static ClientHttpResponse sendRequest(ServiceCall call, HttpRequest request, byte[] body,
      ClientHttpRequestExecution execution) throws IOException, GavelException {
    ClientHttpResponse response = null;
    try {
      call.headers().forEach(request.getHeaders()::set);
      response = execution.execute(request, body);
      call.finish(response.getStatusCode().value(),
          response.getHeaders().getValuesAsList(ServiceCall.VOTES_HEADER));
      return response;
    } catch (Throwable e) {
      call.fail(e);
      if (response != null) {
        response.close();
      }
      throw e;
    }
  }
}
