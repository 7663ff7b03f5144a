package pglocal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

const (
	catalogLifetime = time.Second
	// A pool remembers up to maxTexts texts of up to maxTextBytes, and maxNames names of settings.
	maxTexts, maxTextBytes, maxNames = 1024, 4096, 1024
	// maxSourceBytes limits the search for quoted names in a text or parameter.
	maxSourceBytes = 64 << 10
	// anyText is the key of the effects that every statement may have.
	anyText = "*"

	sqlStateForbidden = "42501"
)

var (
	settingName = compileSearch(settingNamePattern)
	quotedName  = compileSearch(quotedNamePattern)
)

// Catalog has what a pool knows about its statements, and about the code in its database. It is
// safe for concurrent use.
type Catalog struct {
	Dialect Dialect

	mu    sync.Mutex
	texts map[string]*Text
	// usedNames has the settings that the pool's statements have named.
	usedNames map[string]bool
	code      *storedCode
	readAt    time.Time
}

// storedCode is a result of the catalog query. It is immutable.
type storedCode struct {
	version string
	// effects has the effects of functions and tables.
	effects map[string][]Effect
	names   []string
}

// Scan returns what a text shows, and notes the settings that it names.
func (c *Catalog) Scan(text string) *Text {
	c.mu.Lock()
	t := c.texts[text]
	c.mu.Unlock()
	if t != nil {
		return t
	}
	t = scanText(text, c.Dialect)
	var names [][]string
	switch {
	case c.Dialect != PostgreSQL:
	case HasKind(t.effects, Sets): // The code of a DO has its literals.
		names = settingName.FindAllStringSubmatch(t.Code, -1)
	case t.Mentions("current_setting") || t.Mentions("set_config") || t.Mentions("show") ||
		t.Mentions("set") && t.tables == nil:
		names = settingName.FindAllStringSubmatch(extractCode(text, c.Dialect, keepName), -1)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.texts == nil || len(c.texts) == maxTexts {
		c.texts = map[string]*Text{}
	}
	if len(text) <= maxTextBytes {
		c.texts[text] = t
	}
	for _, match := range names {
		if c.usedNames == nil {
			c.usedNames = map[string]bool{}
		}
		if len(c.usedNames) < maxNames {
			c.usedNames[foldCase(match[1]+match[2])] = true
		}
	}
	return t
}

// MayConcernHelpers reports whether a text must be scanned although its branch has no helper yet.
// It runs for each statement, so it uses no regular expression.
func MayConcernHelpers(text string) bool {
	switch first, _ := pgbranch.FirstWord(text); first {
	case "CREATE", "SET", "SHOW", "DO":
		return true
	}
	return pgbranch.Several(text) || hasCompound(text, "current", "setting")
}

// ListEffects returns the effects of a text, and of the functions and triggers that it may run.
func (c *Catalog) ListEffects(t *Text) []Effect {
	c.mu.Lock()
	code := c.code
	c.mu.Unlock()
	effects := slices.Clone(t.effects)
	if code == nil || len(code.effects) == 0 {
		return effects
	}
	for _, key := range slices.Concat(t.calls, t.tables, []string{anyText}) {
		effects = addEffects(effects, code.effects[key]...)
	}
	return effects
}

// ClaimRefresh reports whether the caller must call [Catalog.Refresh]. It is true once a second,
// and for every caller until the first result has arrived.
func (c *Catalog) ClaimRefresh() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.code != nil && time.Since(c.readAt) < catalogLifetime {
		return false
	}
	c.readAt = time.Now()
	return true
}

// Refresh reads the catalog in a running transaction. It takes the snapshot.
func (c *Catalog) Refresh(ctx context.Context, conn *pgconn.PgConn) error {
	c.mu.Lock()
	known := c.code
	c.mu.Unlock()
	if known == nil {
		known = &storedCode{}
	}
	code := &storedCode{effects: map[string][]Effect{}}
	rows, err := queryGuarded(ctx, conn, prepareCatalogRead, liftTimeout,
		bindLiteral(readCatalog, known.version))
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == sqlStateForbidden {
		// Only the current role may lack the permission, so the earlier result stays.
		maps.Copy(code.effects, known.effects)
		code.names = known.names
		code.effects[anyText] = addEffects(slices.Clone(known.effects[anyText]), Effect{Kind: Sets})
		_, err = send(ctx, conn, undoRead, endRead)
	}
	if err != nil {
		return fmt.Errorf("read the catalog: %w", err)
	}
	for _, row := range rows {
		switch key, kind, argument := string(row[0]), string(row[1]), string(row[2]); {
		case key != "":
			code.effects[key] = append(code.effects[key], Effect{Kind(kind), argument})
		case kind == "version":
			code.version = argument
		default:
			code.names = append(code.names, argument)
		}
	}
	if code.version == "" || code.version != known.version {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.code = code
	}
	return nil
}

// listWatched returns the settings that a text may assign without showing it. sources are the text
// and its parameters.
func (c *Catalog) listWatched(sources []string) []string {
	c.mu.Lock()
	names := slices.AppendSeq([]string{userName, roleName, "search_path"}, maps.Keys(c.usedNames))
	if c.code != nil {
		names = append(names, c.code.names...)
	}
	c.mu.Unlock()
	prefixes := []string{""}
	for _, name := range names {
		if strings.HasSuffix(name, ".") {
			prefixes = append(prefixes, name)
		}
	}
	for _, source := range sources {
		source = source[:min(len(source), maxSourceBytes)]
		for _, match := range quotedName.FindAllStringSubmatch(source, maxNames) {
			for _, prefix := range prefixes {
				names = append(names, prefix+foldCase(match[1]))
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		// is_superuser follows the role, and cannot be set.
		return hasEmptyPart(name) || ignoredSetting.MatchString(name) || name == "is_superuser"
	})
}
