package pglocal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/gavel-tx/gavel/internal/postgres/pgbranch"
)

var (
	listSetting = compileAtStart(listSettingPattern)
	unreadable  = compileAtStart(unreadableStatePattern)
	listItem    = regexp.MustCompile(listItemPattern)

	literalEscaper = strings.NewReplacer(`'`, `''`, `\`, `\\`)
)

// readValues returns the values at the server, without taking the snapshot. It omits a name that
// cannot be read, so the application's own statement reports that error.
func (s *Settings) readValues(
	ctx context.Context, conn *pgconn.PgConn, names []string,
) (values, error) {
	if len(names) == 0 {
		return nil, nil
	}
	statements := []string{beginRead}
	for _, name := range names {
		if !s.isTracked(name) && strings.Contains(name, ".") {
			statements = append(statements, formatStatement(defineSetting, name, ""), undoRead)
		}
	}
	first := len(statements)
	for _, name := range names {
		statements = append(statements, formatStatement(showSetting, name, ""))
	}
	results, err := send(ctx, conn, append(statements, endRead)...)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && unreadable.MatchString(pg.Code) {
		return s.readSeparately(ctx, conn, names)
	} else if err != nil {
		return nil, err
	}
	read := values{}
	for i, name := range names {
		if len(results) <= first+i || len(results[first+i].Rows) != 1 {
			return nil, pgbranch.ErrProtocol
		}
		read[name] = s.Opening.HideTag(name, string(results[first+i].Rows[0][0]))
	}
	return read, nil
}

// readSeparately undoes a failed read, and finds the names that can be read.
func (s *Settings) readSeparately(
	ctx context.Context, conn *pgconn.PgConn, names []string,
) (values, error) {
	read := values{}
	if _, err := send(ctx, conn, undoRead, endRead); err != nil || len(names) == 1 {
		return read, err
	}
	for _, name := range names {
		one, err := s.readValues(ctx, conn, []string{name})
		if err != nil {
			return nil, err
		}
		maps.Copy(read, one)
	}
	return read, nil
}

// readWatched returns the values at the server, and an empty value for an unknown name. It defines
// no name, unless it must avoid the snapshot or a name is forbidden.
func (s *Settings) readWatched(
	ctx context.Context, conn *pgconn.PgConn, names []string, canQuery bool,
) (values, error) {
	if len(names) == 0 || !canQuery {
		return s.readValues(ctx, conn, names)
	}
	rows, err := queryGuarded(ctx, conn, bindLiteral(readSettings, strings.Join(names, " ")))
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && unreadable.MatchString(pg.Code) {
		return s.readSeparately(ctx, conn, names)
	}
	read := values{}
	for _, row := range rows {
		read[string(row[0])] = s.Opening.HideTag(string(row[0]), string(row[1]))
	}
	return read, err
}

// queryGuarded returns the rows of the last statement, and undoes the others. After an error, the
// transaction can continue with undoRead and endRead.
func queryGuarded(
	ctx context.Context, conn *pgconn.PgConn, statements ...string,
) ([][][]byte, error) {
	results, err := send(ctx, conn,
		slices.Concat([]string{beginRead}, statements, []string{undoRead, endRead})...)
	if err != nil {
		return nil, err
	}
	if len(results) <= len(statements) {
		return nil, pgbranch.ErrProtocol
	}
	return results[len(statements)].Rows, nil
}

func send(
	ctx context.Context, conn *pgconn.PgConn, statements ...string,
) ([]*pgconn.Result, error) {
	if len(statements) == 0 {
		return nil, nil
	}
	results, err := conn.Exec(ctx, strings.Join(statements, "; ")).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("keep the session state of helpers apart: %w", err)
	}
	return results, nil
}

// formatWrite returns the statement that gives a setting a value which SHOW has returned.
func formatWrite(name, value string) string {
	var items []string
	if listSetting.MatchString(name) {
		for _, item := range listItem.FindAllStringSubmatch(value, -1) {
			if strings.HasPrefix(item[0], `"`) {
				items = append(items, quoteLiteral(strings.ReplaceAll(item[1], `""`, `"`)))
			} else {
				items = append(items, quoteLiteral(foldCase(item[0])))
			}
		}
	}
	if items == nil {
		items = []string{quoteLiteral(value)}
	}
	return formatStatement(writeSetting, name, strings.Join(items, ", "))
}

func formatStatement(template, name, literals string) string {
	parts := strings.Split(name, ".")
	for i, part := range parts {
		parts[i] = pgbranch.QuoteIdentifier(part)
	}
	return strings.NewReplacer("$1", strings.Join(parts, "."), "$2", literals).Replace(template)
}

func bindLiteral(template, text string) string {
	return strings.ReplaceAll(template, "$1", quoteLiteral(text))
}

func quoteLiteral(text string) string { return "E'" + literalEscaper.Replace(text) + "'" }
