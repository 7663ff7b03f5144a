package io.github.gaveltx.spring;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.sql.SQLException;
import java.util.Objects;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.web.servlet.DispatcherServlet;
import org.springframework.web.servlet.HandlerInterceptor;
import org.springframework.web.servlet.config.annotation.InterceptorRegistry;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurer;
import org.springframework.web.util.DisconnectedClientHelper;

/**
 * Keeps Spring MVC from answering with status 200 after a statement has lost its connection.
 *
 * <p>The statement throws the driver's exception, which Spring discards as a disconnect of the HTTP
 * client. A resolver would miss an exception that a handler has rethrown, so this class checks the
 * response after all resolvers. A handler's own status or content stays.
 */
@ConditionalOnClass(name = {
  "jakarta.servlet.Servlet", "org.springframework.web.servlet.DispatcherServlet",
})
final class WebErrors {
  /** The limit ends a cycle of causes. */
  private static final int MAX_CAUSES = 100;

  @Bean
  static Interceptor gavelWebErrors() {
    return new Interceptor();
  }

  static final class Interceptor implements WebMvcConfigurer, HandlerInterceptor {
    @Override
    public void addInterceptors(InterceptorRegistry registry) {
      registry.addInterceptor(this);
    }

    @Override
    public void afterCompletion(HttpServletRequest request, HttpServletResponse response,
        Object handler, Exception unresolved) throws IOException {
      if (request.getAttribute(DispatcherServlet.EXCEPTION_ATTRIBUTE) instanceof Throwable error
          && isUntouched(response) && hasSqlCause(error)
          && DisconnectedClientHelper.isClientDisconnectedException(error)) {
        LogFactory.getLog(WebErrors.class).error("a request lost its database connection", error);
        response.sendError(HttpServletResponse.SC_INTERNAL_SERVER_ERROR);
      }
    }

    private static boolean isUntouched(HttpServletResponse response) {
      return !response.isCommitted() && response.getStatus() == HttpServletResponse.SC_OK
          && response.getContentType() == null;
    }

    private static boolean hasSqlCause(Throwable error) {
      return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES)
          .anyMatch(SQLException.class::isInstance);
    }
  }
}
