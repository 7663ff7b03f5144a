package io.github.gaveltx;

import java.sql.SQLException;
import java.time.Duration;
import java.util.Map;

/** A branch without XA, in its role at the commit. */
record MysqlDelegate(DelegateBranch branch) implements Delegate {
  @Override
  public void checkContinuity() throws GavelException {
    branch.checkContinuity();
  }

  @Override
  public void commitGranted(Json grant, Duration limit) throws SQLException {
    branch.insertMarker(grant);
    branch.commitPlainly(limit);
  }

  @Override
  public boolean mayHaveCommittedMarker() {
    return branch.mayHaveCommittedMarker();
  }

  @Override
  public Map<String, ?> findProof() {
    return branch.findProof();
  }
}
