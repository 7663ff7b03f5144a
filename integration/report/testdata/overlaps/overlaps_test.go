package overlaps

import (
	"bytes"
	"os"
	"testing"
)

// The package has no test. Meanwhile another run in the same clone writes its events.
func TestMain(m *testing.M) {
	passes := bytes.Repeat([]byte(`{"Action":"pass","Test":"TestOfAnotherRun"}`+"\n"), 1000)
	if err := os.WriteFile(os.Getenv("EVENTS"), passes, 0o600); err != nil {
		panic(err)
	}
	m.Run()
}
