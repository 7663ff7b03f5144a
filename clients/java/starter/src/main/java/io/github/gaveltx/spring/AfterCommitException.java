package io.github.gaveltx.spring;

import io.github.gaveltx.CommittedException;
import org.springframework.transaction.TransactionException;

/**
 * The transaction is committed, and a hook after the commit failed. Do not repeat the work. The
 * cause is a {@link CommittedException}, whose cause is the error of the hook.
 */
public final class AfterCommitException extends TransactionException {
  private static final long serialVersionUID = 1;

  AfterCommitException(CommittedException cause) {
    super(cause.getMessage(), cause);
  }
}
