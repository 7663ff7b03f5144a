package io.github.gaveltx;

import io.github.gaveltx.Assignment.Scope;
import io.github.gaveltx.Effects.Kind;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;

/** Sends the statements that give each helper of a branch its own settings and objects. */
final class PostgresHelpers {
  /** Until the first helper, only these statements of the outer block have effects that matter. */
  private static final Pattern MAY_HAVE_OBJECTS =
      Effects.compile("\\b(?:TEMP|TEMPORARY|pg_temp|CONSTRAINTS)\\b");

  private final PostgresBranch branch;
  private final SettingStatements server;
  private final LocalSettings settings;
  private final TransactionObjects objects;
  /** It is null until the first use. */
  private volatile Catalog catalog;

  PostgresHelpers(PostgresBranch branch, SettingStatements server) {
    this.branch = branch;
    this.server = server;
    this.settings = new LocalSettings(server);
    this.objects = new TransactionObjects(branch, branch.session, settings);
  }

  private Catalog findCatalog() {
    if (catalog == null) {
      catalog = Catalog.of(branch.source);
    }
    return catalog;
  }

  boolean switchesSettings() {
    return settings.isTracking();
  }

  /** Gives deferred triggers the last value that was set for each name. */
  void useLatestSettings() throws SQLException {
    settings.useLatest();
  }

  Effects findEffects(Sender.Texts call) throws SQLException {
    if (branch.helpers.isActive() && findCatalog().isStale() && takesSnapshot(call)) {
      branch.runForHelper(() -> branch.sendIfUsable(() -> catalog.refresh(branch.session)));
    }
    return findCatalog().findEffects(call.join());
  }

  /** Reports whether the client may send a query before the call. */
  private static boolean takesSnapshot(Sender.Texts call) {
    Lead lead = new Lead(call.texts());
    return lead.hasQuery && !lead.locks && !lead.locksLate && !lead.setsMode;
  }

  /** Returns null if the call needs no statements of the client. The effects may be null. */
  Branch.Wrapper plan(Sender.Texts call, Effects known) {
    Helper helper = call.helper();
    List<Assignment> found = new ArrayList<>();
    call.texts().forEach(text -> found.addAll(Assignment.findAll(text, call.rows())));
    if (helper == null) {
      settings.noteBlock(found);
    } else if (found.stream().anyMatch(assignment -> assignment.scope() == Scope.SESSION)) {
      helper.uncommitted = call.first();
    }
    server.hasQueried = server.hasQueried || takesSnapshot(call);
    Effects effects = known != null ? known : scanForObjects(call);
    boolean hasObjects =
        effects != null && (objects.isInUse() || TransactionObjects.hasObjects(effects));
    boolean isWatched = (helper != null || settings.isTracking()) && effects != null
        && (effects.has(Kind.SETS) || found.stream().anyMatch(a -> a.name().isEmpty()));
    boolean assigns = helper != null && !found.isEmpty();
    if (!hasObjects && !isWatched && !assigns && !settings.isTracking()) {
      return null;
    }
    return new Plan(call, found, hasObjects ? effects : null,
        isWatched && new Lead(call.texts()).hasQuery ? findCatalog().listWatched(call) : Set.of());
  }

  private Effects scanForObjects(Sender.Texts call) {
    String text = call.join();
    return objects.isInUse() || MAY_HAVE_OBJECTS.matcher(text).find() ? Catalog.scan(text) : null;
  }

  private final class Plan implements Branch.Wrapper {
    private final Sender.Texts call;
    private final List<Assignment> assignments;
    /** It is null if the call cannot concern an object. */
    private final Effects effects;
    private final Set<String> watched;
    private Map<String, String> before = Map.of();

    Plan(Sender.Texts call, List<Assignment> assignments, Effects effects, Set<String> watched) {
      this.call = call;
      this.assignments = assignments;
      this.effects = effects;
      this.watched = watched;
    }

    @Override
    public <T> T run(Branch.Call<T> statement) throws SQLException {
      branch.sendIfUsable(this::enter);
      server.hasQueried = server.hasQueried || new Lead(call.texts()).hasQuery;
      T result = statement.run();
      branch.sendIfUsable(this::leave);
      return result;
    }

    private void enter() throws SQLException {
      settings.enter(call.helper(), assignments);
      if (effects != null) {
        objects.enter(call.helper(), call.first(), effects);
      }
      before = SettingStatements.readWatched(branch.session, watched);
    }

    private void leave() throws SQLException {
      settings.leave(call.helper(), assignments);
      settings.recordHidden(call.helper(), assignments, before,
          SettingStatements.readWatched(branch.session, before.keySet()));
      if (effects != null) {
        objects.leave(call.helper(), call.first(), effects);
      }
    }
  }

  void noteLoan(Helper loan) {
    settings.noteLoan(loan, true);
  }

  void end(Helper helper, Helper.End end) throws SQLException {
    settings.noteLoan(helper, false);
    if (!settings.isTracking() && !objects.isInUse()) {
      return;
    }
    branch.runForHelper(() -> {
      if (end != Helper.End.HAND_OVER && objects.needsCleanup(helper)) {
        branch.sendIfUsable(() -> objects.cleanUp(helper));
      }
      objects.forget(helper, end == Helper.End.HAND_OVER);
      settings.end(helper, end);
    });
  }

  /** Reads the watched settings of another connection, and gives them to a loan or the block. */
  void copySettings(Helper loan, Connection sample) throws SQLException {
    Session other = Session.of(sample, "PostgreSQL");
    if (other.wrapped.driver() == branch.wrapped.driver()) {
      return; // The DataSource has only one session.
    }
    String user = sample.getMetaData().getUserName();
    if (!user.equals(branch.connection.getMetaData().getUserName())) {
      throw branch.refuse("the DataSource has logged in as " + user + " for another connection, "
          + "but the transaction has one session: use SET ROLE");
    }
    boolean wasAutoCommit = sample.getAutoCommit();
    sample.setAutoCommit(false);
    if (findCatalog().isStale()) {
      catalog.refresh(other);
    }
    Map<String, String> values = SettingStatements.readWatched(
        other, catalog.listWatched(new Sender.Texts(loan, List.of(), List.of())));
    sample.rollback();
    sample.setAutoCommit(wasAutoCommit);
    branch.runForHelper(() -> branch.sendIfUsable(() -> settings.adopt(loan, values)));
  }
}
