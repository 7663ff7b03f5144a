package io.github.gaveltx.spring;

import io.github.gaveltx.ServiceCall;
import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.util.Locale;
import java.util.Objects;

/** Holds a response back until its votes are known. Most HTTP clients cannot read a trailer. */
final class BufferedResponse extends HttpServletResponseWrapper {
  private static final int MAX_BYTES = 16 << 20;

  private final ByteArrayOutputStream body = new ByteArrayOutputStream();
  private final ServletOutputStream stream = new BodyStream();
  private final boolean isHead;
  private PrintWriter writer;
  /** The status and the message of sendError. The status is 0 without such a call. */
  private int errorStatus;
  private String errorMessage;
  /** The first unsupported operation. The handler may have caught the exception. */
  private IllegalStateException refusal;

  BufferedResponse(HttpServletResponse response, boolean isHead) {
    super(response);
    this.isHead = isHead;
  }

  /** Prevents the commit, and returns the exception for the handler. */
  IllegalStateException refuse(String operation) {
    if (refusal == null) {
      refusal = new IllegalStateException(operation + " is not supported in a caller's "
          + "transaction: make the call outside the transaction");
    }
    return refusal;
  }

  /** Throws unless the response is complete, unsent, and has its outcome in its status. */
  void checkSupported() {
    flushBuffer();
    String type = Objects.toString(getContentType(), "").toLowerCase(Locale.ROOT);
    if (type.startsWith("application/grpc") || type.startsWith("application/connect+")) {
      throw refuse("content type " + type);
    }
    if (isCommitted() || getStatus() < SC_OK) {
      throw refuse("a response that bypasses the filter's buffer");
    }
    if (refusal != null) {
      throw refusal;
    }
  }

  void setVotes(String votes) {
    setHeader(ServiceCall.VOTES_HEADER, votes);
    setHeader("Cache-Control", "no-store");
  }

  /** Sends the whole response. */
  void send(String votes) throws IOException {
    setVotes(votes);
    if (errorStatus != 0) {
      super.sendError(errorStatus, errorMessage);
      return;
    }
    flushBuffer();
    if (!isHead || body.size() > 0) {
      setContentLength(body.size());
    }
    try (ServletOutputStream out = super.getOutputStream()) {
      body.writeTo(out);
    }
  }

  /** Discards the handler's status, headers and body. */
  void replace(int status, String message) {
    reset();
    setStatus(status);
    setContentType("text/plain;charset=UTF-8");
    body.writeBytes(message.getBytes(StandardCharsets.UTF_8));
  }

  @Override
  public ServletOutputStream getOutputStream() {
    return stream;
  }

  @Override
  public PrintWriter getWriter() throws IOException {
    if (writer == null) {
      setCharacterEncoding(getCharacterEncoding()); // This adds the charset to Content-Type.
      writer = new PrintWriter(new OutputStreamWriter(stream, getCharacterEncoding()));
    }
    return writer;
  }

  @Override
  public void flushBuffer() {
    if (writer != null) {
      writer.flush();
    }
  }

  @Override
  public void resetBuffer() {
    flushBuffer();
    body.reset();
  }

  @Override
  public void reset() {
    super.reset();
    body.reset();
    writer = null;
  }

  @Override
  public int getStatus() {
    return errorStatus == 0 ? super.getStatus() : errorStatus;
  }

  @Override
  public void sendError(int status) {
    sendError(status, null);
  }

  @Override
  public void sendError(int status, String message) {
    resetBuffer();
    setStatus(status);
    // The container sends an error page only after the filter has returned. That is too late for a
    // success, such as a ResponseStatus with a reason.
    if (status >= SC_BAD_REQUEST) {
      errorStatus = status;
      errorMessage = message;
    }
  }

  @Override
  public void sendRedirect(String location) {
    resetBuffer();
    setStatus(SC_FOUND);
    setHeader("Location", location);
  }

  private final class BodyStream extends ServletOutputStream {
    @Override
    public void write(int value) throws IOException {
      write(new byte[] {(byte) value}, 0, 1);
    }

    @Override
    public void write(byte[] bytes, int offset, int length) throws IOException {
      if (length > MAX_BYTES - body.size()) {
        throw new IOException(refuse("a response of more than " + MAX_BYTES + " bytes"));
      }
      body.write(bytes, offset, length);
    }

    @Override
    public boolean isReady() {
      return true;
    }

    @Override
    public void setWriteListener(WriteListener listener) {
      throw refuse("non-blocking output");
    }
  }
}
