package io.github.gaveltx;

import java.util.concurrent.ThreadLocalRandom;

/**
 * What the coordinator has assigned to one resource of a transaction.
 *
 * @param name is the prepared name
 * @param owner is the role that must own the prepared branch, or ""
 * @param finisher is the coordinator's role, or ""
 * @param identity is the identity of the registered database. It is empty in a local slot.
 * @param readOnly means that the branch is not prepared
 * @param mayStayAttached means that the client may finish the prepared branch on its connection
 * @param mayDelegate means that the coordinator can grant the branch the commit
 * @param shouldDelegate means that the operator has chosen the database as the delegate
 */
record Slot(String resource, String number, String name, String owner, String finisher,
    Json identity, boolean readOnly, boolean mayStayAttached, boolean mayDelegate,
    boolean shouldDelegate) {
  static Slot of(Json branch, boolean readOnly) {
    Json owner = branch.get("owner");
    return new Slot(branch.text("resource"), branch.text("branch"), branch.text("preparedName"),
        owner.text("role"), owner.text("finisher"), branch.get("at").get("identity"),
        readOnly || branch.flag("readOnly"), branch.flag("mayStayAttached"),
        branch.flag("mayDelegate") && !branch.flag("readOnly"),
        branch.flag("shouldDelegate") && !branch.flag("readOnly"));
  }

  /** Returns the slot of a branch that the coordinator does not know. */
  static Slot local(String resource, boolean readOnly) {
    String name = "local." + Long.toHexString(ThreadLocalRandom.current().nextLong());
    return new Slot(resource, "", name, "", "", Json.EMPTY, readOnly, false, false, false);
  }
}
