package io.github.gaveltx;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;

/** Takes the connections of one transaction through its client's {@link PoolGate}. */
record PoolUser(PoolGate gate, PoolStalls stalls, PoolGate.User user) {
  /** Borrows a connection. The transaction fails if it is the victim of a cycle of waits. */
  Connection borrow(Transaction tx, String resource, DataSource pool, PoolLimit limit)
      throws SQLException {
    List<String> cycle = gate.request(user, resource, limit, tx.deadline);
    if (!cycle.isEmpty()) {
      tx.fail(() -> Outcomes.aborted(tx.id(), "deadlock between the connection pools of "
          + String.join(", ", cycle) + ": each connection belongs to a transaction that waits for "
          + "another of these pools; name all databases in Options.over, or use them in a fixed "
          + "order", "ROLLED_BACK_BY_CLIENT", "40P01"));
    }
    tx.checkNotFailed();
    return stalls.borrow(tx.id(), pool, limit);
  }

  /** Must follow the first use of the connection, because a lazy proxy connects only then. */
  void recordConnection(String resource) {
    gate.connect(user, resource);
  }

  /** Records that the transaction needs no further connection. */
  void leave() {
    gate.leave(user);
  }
}
