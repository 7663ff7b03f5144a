package shell

import "strings"

// FinishEitherWay returns the last part of the advice for a PostgreSQL branch that an operator must
// finish. It has the statements for both outcomes, because a database does not know the decision.
// Each condition precedes its statement, so a truncated text is still safe to follow.
func FinishEitherWay(preparedName string) string {
	return "; if the transaction is committed, run: COMMIT PREPARED '" + preparedName +
		"'; if it is rolled back, run: ROLLBACK PREPARED '" + preparedName + "';"
}

// ChooseFinish replaces [FinishEitherWay] at the end of advice with the statement for a known
// outcome. It returns any other advice unchanged.
func ChooseFinish(advice, preparedName string, isCommitted bool) string {
	start, hasBoth := strings.CutSuffix(advice, FinishEitherWay(preparedName))
	if !hasBoth {
		return advice
	}
	verb := "ROLLBACK"
	if isCommitted {
		verb = "COMMIT"
	}
	return start + "; run: " + verb + " PREPARED '" + preparedName + "';"
}
