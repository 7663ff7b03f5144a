package io.github.gaveltx;

import java.util.ArrayList;
import java.util.List;

/** The votes that called services have returned to one transaction. Any thread may use it. */
final class RemoteVotes {
  private final List<BranchVote> votes = new ArrayList<>();
  private int begunCalls;
  private int successfulCalls;

  synchronized void beginCall() {
    begunCalls++;
  }

  /** Ends a successful call. Throws an IllegalArgumentException for a branch that has voted. */
  synchronized void add(List<BranchVote> received) {
    for (BranchVote vote : received) {
      if (votes.stream().anyMatch(known -> known.branch() == vote.branch())) {
        throw new IllegalArgumentException(
            "branch " + vote.branch() + " has two votes: install the interceptor once");
      }
      votes.add(vote);
    }
    successfulCalls++;
  }

  synchronized boolean hasCalls() {
    return begunCalls > 0;
  }

  /** Reports whether every call has returned its votes. */
  synchronized boolean isComplete() {
    return successfulCalls == begunCalls;
  }

  synchronized List<BranchVote> list() {
    return List.copyOf(votes);
  }
}
