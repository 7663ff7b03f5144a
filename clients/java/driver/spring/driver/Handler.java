package driver;

import com.fasterxml.jackson.databind.ObjectMapper;
import jakarta.servlet.http.HttpServletRequest;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Runs the steps of a request in Spring MVC. */
@RestController
final class Handler {
  private final ObjectMapper json = new ObjectMapper();
  volatile SpringLibrary library;

  @PostMapping("/")
  ResponseEntity<byte[]> handle(HttpServletRequest request) throws Exception {
    Run run = new Run(library);
    ResponseEntity<byte[]> response = ResponseEntity.ok().build();
    for (Step step : new Step(json.readTree(request.getInputStream())).steps()) {
      if (step.text("do").equals("respond")) {
        response =
            ResponseEntity.status(step.number("status")).body(new byte[step.number("amount")]);
      } else {
        run.run(step, library.work());
      }
    }
    return response;
  }
}
