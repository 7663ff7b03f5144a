package branchsql

const (
	// namePart matches an identifier. Its characters are those of nameCharacter, and "$".
	namePart = `(?:"[^"]+"|[^\x00-#%-/:-@\[-^\x60{-\x7f]+)`
	// casts matches the end of an argument: closing parentheses and the names of types.
	casts = `[\s)]*(?:(?:::|AS\b)[\w\s.":()]*)?$`

	readSavepoint = "SAVEPOINT gavel_setting"
)

// Settings returns the patterns and statements that end a local setting with its inner transaction.
// clients/DESIGN.md has the algorithm.
//
// The patterns follow the rules of [Patterns], and also work in Go. A pattern that "finds" is
// searched, and a pattern that "matches" is anchored at the start. No statement takes the snapshot.
// The parameter $1 of a statement is a name, with each part between dots in double quotes.
func Settings() []Constant {
	return []Constant{
		{Name: "MAY_SET_PATTERN", Doc: "Finds a sign that a whole text may change a setting.",
			Text: `set_config|(?:^|[;/\n\r])[^\S\n\r]*` + anyWord("SET|RESET|ROLLBACK")},
		{Name: "SET_PATTERN", Doc: "Matches SET or RESET. The groups are LOCAL and the name.",
			Text: `(?:RE)?SET\b\s*(?:(LOCAL)\b\s*)?(?:SESSION\b\s*){0,2}` +
				`(TIME\s+ZONE|XML\s+OPTION|` + namePart + `(?:\s*\.\s*` + namePart + `){0,15})`},
		{Name: "ROLLBACK_TO_PATTERN", Doc: "Matches a rollback to a savepoint.",
			Text: `ROLLBACK` + toSavepoint},
		{Name: "SET_CONFIG_PATTERN", Doc: "Finds set_config at the end of the text before a \"(\".",
			Text: `\bset_config"?\s*$`},
		{Name: "ARGUMENT_PATTERN",
			Doc: "Matches a simple argument. The groups are a string, a word and the n of $n.",
			Text: `[\s(]*(?:CAST[\s(]+)?(?:(?:E?'|\$\w*\$)([^'$\\]*)(?:'|\$\w*\$)|` +
				`(TRUE|FALSE|NULL|[01])|\$(\d{1,5}))` + casts},
		{Name: "FALSE_PATTERN", Doc: "Matches a value of is_local that is false or null.",
			Text: `\s*(?:[fn0]|of)`},
		// SHOW cannot read seed, and a session cannot change temp_buffers after their first use.
		{Name: "IGNORED_SETTING_PATTERN", Doc: "Matches a name that the clients leave alone.",
			Text: `gavel\.|` +
				`(?:transaction(?:_\w+)?|characteristics|constraints|seed|temp_buffers)$`},
		{Name: "TIMEOUT_SETTING_PATTERN", Doc: "Matches a setting that the guard limits.",
			Text: `(?:statement|idle_in_transaction_session)_timeout$`},
		{Name: "LIST_SETTING_PATTERN", Doc: "Matches a setting for which SET quotes each literal.",
			Text: `(?:search_path|temp_tablespaces|(?:local|session)_preload_libraries)$`},
		{Name: "LIST_ITEM_PATTERN", Doc: "Finds an item of such a list. The group is in quotes.",
			Text: `"((?:[^"]|"")*)"|[^\s,]+`},

		{Name: "BEGIN_READ", Doc: "Keeps a failed SHOW_SETTING from failing the transaction.",
			Text: readSavepoint},
		// The server keeps the name of a custom setting after a rollback, with an empty value.
		{Name: "DEFINE_SETTING", Doc: "Lets SHOW_SETTING read a custom setting without a value.",
			Text: `SET LOCAL $1 TO DEFAULT`},
		{Name: "UNDO_READ", Doc: "Follows DEFINE_SETTING, and an error after BEGIN_READ.",
			Text: `ROLLBACK TO ` + readSavepoint},
		{Name: "SHOW_SETTING", Doc: "Returns the value of a setting.", Text: `SHOW $1`},
		{Name: "UNREADABLE_STATE_PATTERN", Text: `42602|42704|42501`,
			Doc: "Matches the SQLSTATE of an invalid, unknown or forbidden name of a setting."},
		{Name: "END_READ", Doc: "Ends BEGIN_READ.", Text: `RELEASE ` + readSavepoint},
		{Name: "WRITE_SETTING", Doc: "Takes a name, and a literal or a list of literals.",
			Text: `SET LOCAL $1 = $2`},
	}
}
