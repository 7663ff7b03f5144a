package branchsql

import "strings"

// The first words of statements, separated by "|".
const (
	// LeadWords start the statements that take no snapshot: see PlannedStmtRequiresSnapshot in
	// PostgreSQL. ROLLBACK TO also takes none. Statements that end a transaction are left out.
	LeadWords = ModeWords + "|SHOW|LOCK|SAVEPOINT|RELEASE|" + fetchWords + "|" + passiveWords
	// ModeWords start the statements that can set a transaction mode.
	ModeWords = "SET|RESET|BEGIN|START"

	fetchWords = "FETCH|MOVE"
	// passiveWords start the statements that have no effect on the rest of their transaction.
	passiveWords = "NOTIFY|LISTEN|UNLISTEN|CHECKPOINT"
)

// ModeNames are the starts of the words that show such a statement to set a transaction mode.
const ModeNames = "TRANSACTION|ISOLATION|DEFERRABLE|WRITE"

const (
	// nameCharacter matches a letter, a digit, an underscore, or any character outside ASCII.
	nameCharacter = `[^\x00-/:-@\[-^\x60{-\x7f]`
	toSavepoint   = `(?:\s+\w+)?\s+TO\b`
)

func anyWord(words ...string) string { return `(?:` + strings.Join(words, "|") + `)\b` }

// Patterns returns the regular expressions of the clients' SQL scanners. They mean the same in
// Python, JavaScript and Java, and need no flags to split a text. A pattern for a statement must
// ignore case. It matches at the statement's start, after comments have been removed.
func Patterns() []Constant {
	return []Constant{
		{Name: "DELIMITER_PATTERN",
			Doc: "Finds a semicolon, a line comment, or the start of a block comment or quote.",
			Text: `;|--[^\n\r]*|/\*|"|'|(?<!` + nameCharacter + `)(?<!\$)` +
				`(?:[Ee]'|\$(?![0-9])` + nameCharacter + `*\$)`},
		// The engines keep a record of each repetition of a group, so the count is limited.
		{Name: "ESCAPED_PATTERN", Doc: "Matches the next part of the content of an E'' literal.",
			Text: `(?:[^'\\]+|\\[\s\S]|''){1,64}`},
		{Name: "LEAD_PATTERN", Doc: "Matches a statement that takes no snapshot.",
			Text: anyWord(LeadWords) + `|ROLLBACK` + toSavepoint},
		{Name: "QUERY_PATTERN", Doc: "Matches a text whose first word shows that it has no lead.",
			Text: `\s*(?!` + anyWord(LeadWords, "ROLLBACK") + `)\w`},
		{Name: "PASSIVE_PATTERN", Doc: "Matches a statement that does not affect later statements.",
			Text: anyWord(passiveWords)},
		{Name: "MODE_PATTERN", Doc: "Matches a statement that may set a transaction mode.",
			Text: anyWord(ModeWords) + `[^']*\b(?:` + ModeNames + `)`},
		{Name: "SERIALIZABLE_PATTERN", Doc: "Matches a statement that may choose SERIALIZABLE.",
			Text: anyWord(ModeWords) + `[\s\S]*\bSERIALIZABLE\b`},
		{Name: "EXCLUSIVE_PATTERN", Doc: "Matches a LOCK in ACCESS EXCLUSIVE mode.",
			Text: `LOCK\b(?![\s\S]*\bIN\s+(?:ACCESS\s+SHARE|ROW|SHARE|EXCLUSIVE)\b[\w\s]*$)`},
		{Name: "FETCH_PATTERN", Doc: "Matches a statement that moves a cursor.",
			Text: anyWord(fetchWords)},
		{Name: "ONCE_PATTERN", Doc: "Matches a statement of a lead that cannot run twice.",
			Text: anyWord("SAVEPOINT|RELEASE|ROLLBACK", fetchWords)},
		{Name: "ONCE_MODE_PATTERN", Doc: "Matches a mode that fails if it is set after a query.",
			Text: `[^']*(?:DEFERRABLE|TRANSACTION\s+SNAPSHOT)`},
		{Name: "END_PATTERN", Doc: "Matches a statement that ends the transaction.",
			Text: anyWord(`COMMIT|END|PREPARE\s+TRANSACTION|ABORT`,
				`ROLLBACK(?!`+toSavepoint+`)`)},
	}
}
