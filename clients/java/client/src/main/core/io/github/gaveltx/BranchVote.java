package io.github.gaveltx;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

/**
 * A vote that travels between services, in the format of txn.AppendVotes in Go.
 *
 * @param evidence has the form of the coordinator's JSON, and may be empty
 */
record BranchVote(int branch, Kind kind, Map<String, ?> evidence, String reason, String sqlState) {
  /** The ordinals are part of the format. Only a delegate votes COMMITTED. */
  enum Kind { UNKNOWN, YES, NO, READ_ONLY, COMMITTED }

  private static final int VERSION = 1;
  static final int MAX_BRANCHES = 64;
  private static final int MAX_BYTES = 6 << 10;
  private static final int MAX_REASON_BYTES = 512;
  private static final int SQLSTATE_BYTES = 5;
  private static final long MAX_UINT32 = 0xffff_ffffL;
  private static final long MAX_UINT64 = -1;

  Map<String, ?> toJson() {
    Map<String, Object> json = new HashMap<>(
        Map.of("branch", branch, "vote", "VOTE_" + kind, "reason", reason, "sqlstate", sqlState));
    if (!evidence.isEmpty()) {
      json.put("evidence", evidence);
    }
    return json;
  }

  /** Returns the value of the header. */
  static String encode(String id, List<BranchVote> votes) {
    ByteArrayOutputStream out = new ByteArrayOutputStream();
    out.write(VERSION);
    out.writeBytes(idBytes(id));
    writeNumber(out, votes.size());
    int reasonBytesLeft = 4 * MAX_REASON_BYTES;
    for (BranchVote vote : votes) {
      Object identity = vote.evidence.get("identity");
      Object position = vote.evidence.get("position");
      for (long number : new long[] {vote.branch, vote.kind.ordinal(),
          readField(identity, "system"), readField(identity, "database"),
          readField(position, "timeline"), readField(position, "lsn"),
          readField(vote.evidence, "xid")}) {
        writeNumber(out, number);
      }
      reasonBytesLeft -= writeText(out, vote.reason, Math.min(reasonBytesLeft, MAX_REASON_BYTES));
      writeText(out, vote.sqlState, SQLSTATE_BYTES);
    }
    return Base64.getEncoder().encodeToString(out.toByteArray());
  }

  private static byte[] idBytes(String id) {
    return HexFormat.of().parseHex(id.replace("-", ""));
  }

  private static long readField(Object object, String name) {
    return object instanceof Map<?, ?> fields && fields.containsKey(name)
        ? Long.parseUnsignedLong(fields.get(name).toString())
        : 0;
  }

  private static void writeNumber(ByteArrayOutputStream out, long number) {
    long rest = number;
    for (; rest >>> 7 != 0; rest >>>= 7) {
      out.write((int) rest | 0x80);
    }
    out.write((int) rest);
  }

  /** Writes the whole characters that fit, and returns their length in bytes. */
  private static int writeText(ByteArrayOutputStream out, String text, int limit) {
    ByteBuffer bytes = ByteBuffer.allocate(limit);
    UTF_8.newEncoder().encode(CharBuffer.wrap(text), bytes, true);
    writeNumber(out, bytes.position());
    out.write(bytes.array(), 0, bytes.position());
    return bytes.position();
  }

  /** Throws an IllegalArgumentException unless the header has valid votes of this transaction. */
  static List<BranchVote> decode(String id, String header) {
    ByteBuffer in = ByteBuffer.wrap(Base64.getDecoder().decode(header));
    require(in.remaining() <= MAX_BYTES, "the votes are too long");
    try {
      require(in.get() == VERSION, "the votes have an unknown version");
      require(Arrays.equals(readBytes(in, 16), idBytes(id)),
          "the votes belong to another transaction");
      List<BranchVote> votes = new ArrayList<>();
      for (long left = readNumber(in, MAX_BRANCHES); left > 0; left--) {
        votes.add(readVote(in));
      }
      require(!in.hasRemaining(), "bytes follow the votes");
      return votes;
    } catch (BufferUnderflowException e) {
      throw new IllegalArgumentException("the votes are truncated", e);
    }
  }

  private static BranchVote readVote(ByteBuffer in) {
    int branch = (int) readNumber(in, MAX_BRANCHES);
    require(branch != 0, "a vote has no branch");
    Kind kind = Kind.values()[(int) readNumber(in, Kind.READ_ONLY.ordinal())];
    long system = readNumber(in, MAX_UINT64);
    long database = readNumber(in, MAX_UINT32);
    long timeline = readNumber(in, MAX_UINT32);
    long lsn = readNumber(in, MAX_UINT64);
    long xid = readNumber(in, MAX_UINT64);
    Map<String, ?> evidence = (system | database | timeline | lsn | xid) == 0
        ? Map.of()
        : Map.of("xid", Long.toUnsignedString(xid),
            "identity", Map.of("system", Long.toUnsignedString(system), "database", database),
            "position", Map.of("timeline", timeline, "lsn", Long.toUnsignedString(lsn)));
    return new BranchVote(
        branch, kind, evidence, readText(in, MAX_REASON_BYTES), readText(in, SQLSTATE_BYTES));
  }

  private static long readNumber(ByteBuffer in, long unsignedLimit) {
    long number = 0;
    for (int shift = 0; ; shift += 7) {
      int next = Byte.toUnsignedInt(in.get());
      number |= (next & 0x7fL) << shift;
      require((shift < 63 || next <= 1) && Long.compareUnsigned(number, unsignedLimit) <= 0,
          "a number in the votes is too large");
      if (next < 0x80) {
        return number;
      }
    }
  }

  private static String readText(ByteBuffer in, int limit) {
    return new String(readBytes(in, (int) readNumber(in, limit)), UTF_8);
  }

  private static byte[] readBytes(ByteBuffer in, int length) {
    byte[] bytes = new byte[length];
    in.get(bytes);
    return bytes;
  }

  private static void require(boolean isValid, String problem) {
    if (!isValid) {
      throw new IllegalArgumentException(problem);
    }
  }
}
