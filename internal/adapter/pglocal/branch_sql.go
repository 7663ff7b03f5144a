// Code generated from participant/postgres/internal/branchsql. DO NOT EDIT.

package pglocal

// Matches SET or RESET. The groups are LOCAL and the name.
const setPattern = "" +
	"(?:RE)?SET\\b\\s*(?:(LOCAL)\\b\\s*)?(?:SESSION\\b\\s*){0,2}(TIME\\s+ZONE|XML\\s+OPTION|(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)(?:\\s*\\.\\s*(?:\"[^\"]+\"|[^\\x00-#%-/:-@\\[-^\\x60{-\\x7f]+)){0,15})"

// Matches a rollback to a savepoint.
const rollbackToPattern = "" +
	"ROLLBACK(?:\\s+\\w+)?\\s+TO\\b"

// Matches a simple argument. The groups are a string, a word and the n of $n.
const argumentPattern = "" +
	"[\\s(]*(?:CAST[\\s(]+)?(?:(?:E?'|\\$\\w*\\$)([^'$\\\\]*)(?:'|\\$\\w*\\$)|(TRUE|FALSE|NULL|[01])|\\$(\\d{1,5}))[\\s)]*(?:(?:::|AS\\b)[\\w\\s.\":()]*)?$"

// Matches a value of is_local that is false or null.
const falsePattern = "" +
	"\\s*(?:[fn0]|of)"

// Matches a name that the clients leave alone.
const ignoredSettingPattern = "" +
	"gavel\\.|(?:transaction(?:_\\w+)?|characteristics|constraints|seed|temp_buffers)$"

// Matches a setting for which SET quotes each literal.
const listSettingPattern = "" +
	"(?:search_path|temp_tablespaces|(?:local|session)_preload_libraries)$"

// Finds an item of such a list. The group is in quotes.
const listItemPattern = "" +
	"\"((?:[^\"]|\"\")*)\"|[^\\s,]+"

// Keeps a failed SHOW_SETTING from failing the transaction.
const beginRead = "" +
	"SAVEPOINT gavel_setting"

// Lets SHOW_SETTING read a custom setting without a value.
const defineSetting = "" +
	"SET LOCAL $1 TO DEFAULT"

// Follows DEFINE_SETTING, and an error after BEGIN_READ.
const undoRead = "" +
	"ROLLBACK TO SAVEPOINT gavel_setting"

// Returns the value of a setting.
const showSetting = "" +
	"SHOW $1"

// Matches the SQLSTATE of an invalid, unknown or forbidden name of a setting.
const unreadableStatePattern = "" +
	"42602|42704|42501"

// Ends BEGIN_READ.
const endRead = "" +
	"RELEASE SAVEPOINT gavel_setting"

// Takes a name, and a literal or a list of literals.
const writeSetting = "" +
	"SET LOCAL $1 = $2"
