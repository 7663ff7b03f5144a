package io.github.gaveltx.spring;

import io.github.gaveltx.GavelException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurer;
import org.springframework.web.servlet.mvc.support.DefaultHandlerExceptionResolver;
import org.springframework.web.util.DisconnectedClientHelper;

/**
 * Keeps Spring MVC from answering a failed transaction with status 200.
 *
 * <p>Spring's default resolver discards an exception that looks like a disconnect of the HTTP
 * client. It matches the simple class names of the causes, including AbortedException and
 * EOFException. This class passes gavel's errors to the servlet container first, like any other
 * unhandled exception. The application's exception handlers still take precedence.
 */
@ConditionalOnClass(name = {
  "jakarta.servlet.Servlet", "org.springframework.web.servlet.DispatcherServlet",
})
final class WebErrors {
  /** The limit ends a cycle of causes. */
  private static final int MAX_CAUSES = 100;

  @Bean
  static Configurer gavelWebErrors() {
    return new Configurer();
  }

  static final class Configurer implements WebMvcConfigurer {
    @Override
    public void extendHandlerExceptionResolvers(List<HandlerExceptionResolver> resolvers) {
      long position = resolvers.stream()
          .takeWhile(r -> !(r instanceof DefaultHandlerExceptionResolver)).count();
      if (position == resolvers.size()) {
        return;
      }
      resolvers.add((int) position, (request, response, handler, error) -> {
        if (hasGavelCause(error) && DisconnectedClientHelper.isClientDisconnectedException(error)) {
          throw error instanceof RuntimeException e ? e : new UndeclaredThrowableException(error);
        }
        return null;
      });
    }

    private static boolean hasGavelCause(Throwable error) {
      return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES)
          .anyMatch(GavelException.class::isInstance);
    }
  }
}
