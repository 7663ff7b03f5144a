package xabranch_test

import (
	"strings"
	"testing"

	"github.com/gavel-tx/gavel/internal/mysql/xabranch"
)

func TestStatementsAreClassified(t *testing.T) {
	for want, texts := range map[bool][]string{
		false: {"", "(select @@version) union select 'a@b; drop'", "rollback work to s",
			"# drop\n-- drop\n/* drop */ update t set s = 'it\\'s; drop';", "select 'unclosed\\",
			"select 1 into @n", "do get_lock('a', 0)", "SET foreign_key_checks=0",
			"insert into t values " + strings.Repeat("(1, 'a'), ", 500) + "(@n := 1, '')"},
		true: {"create temporary table t (i int)", "set autocommit = 1", "call p()",
			"do 1--1; commit", "do 1; rollback", "rollback; do 1", "/*!40000 truncate t */",
			"/*M! commit */", "do " + strings.Repeat("1, ", 500) + "1; commit"},
	} {
		for _, text := range texts {
			if got := xabranch.MayEnd(text); got != want {
				t.Errorf("%q: got %+v, want %+v", text, got, want)
			}
		}
	}
}

func BenchmarkClassifyLargeInsert(b *testing.B) {
	text := "INSERT INTO t VALUES " + strings.Repeat("(12345, 'some text'),", 500_000)
	for b.Loop() {
		xabranch.MayEnd(text)
	}
}
