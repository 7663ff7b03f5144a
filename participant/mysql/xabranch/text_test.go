package xabranch_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/participant/mysql/xabranch"
)

func TestStatementsAreClassified(t *testing.T) {
	type class struct{ mayEnd, mayChangeSession bool }
	for want, texts := range map[class][]string{
		{}: {"", "(select @@version) union select 'a@b; drop'", "rollback work to s",
			"# drop\n-- drop\n/* drop */ update t set s = 'it\\'s; drop';", "select 'unclosed\\"},
		{false, true}: {"select 1 into @n", "do get_lock('a', 0)"},
		{true, true}: {"create temporary table t (i int)", "set autocommit = 1", "call p()",
			"do 1--1; commit", "do 1; rollback", "rollback; do 1", "/*!40000 truncate t */"},
	} {
		for _, text := range texts {
			var got class
			if got.mayEnd, got.mayChangeSession = xabranch.Classify(text); got != want {
				t.Errorf("%q: got %+v, want %+v", text, got, want)
			}
		}
	}
}

func BenchmarkClassifyLargeInsert(b *testing.B) {
	text := "INSERT INTO t VALUES " + strings.Repeat("(12345, 'some text'),", 500_000)
	for b.Loop() {
		xabranch.Classify(text)
	}
}

func TestDelegateFindsStatementsThatCommit(t *testing.T) {
	type finding struct{ ends, mayHideEnd bool }
	for want, texts := range map[finding][]string{
		{}: {"select 'commit'", "rollback to s; do 1", "set @autocommit = 1, @a = @@autocommit",
			"create temporary table t (i int)", "create or replace temporary table t (i int)",
			"drop temporary table t", "use other", "set statement sql_mode = '' for select 1",
			"load data infile 'f' into table t", "drop prepare s"},
		{true, false}: {"do 1; commit", "rollback", "begin", "begin work", "start transaction",
			"create table temporary (i int)", "/*!40000 truncate t */", "lock tables t write",
			"set @a = 1, @@session.autocommit := 1", "set password = 'x'", "analyze table t",
			"set statement sql_mode = '' for drop table t", "call p(); xa start 'x'"},
		{false, true}: {"call p()", "execute s", "begin not atomic do 1; end", "do 1; call p()"},
	} {
		for _, text := range texts {
			var got finding
			if got.ends, got.mayHideEnd = new(xabranch.Delegate).Inspect(text); got != want {
				t.Errorf("%q: got %+v, want %+v", text, got, want)
			}
		}
	}
}
