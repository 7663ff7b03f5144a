//go:build integration || soak

package released

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// stored holds this tree to what releases have stored. Each release made a store, and wrote down
// what it then read in it and did with it; this tree must tell the same of the same store.
type stored struct {
	// file is where the store is, as text. What was told of it is beside it.
	file string
	// make makes a store.
	make func(*testing.T) string
	// tell opens a store, and goes on working with it.
	tell func(t *testing.T, store string) string
	// damage lists changes of the store that must each be noticed. They show that tell depends on
	// the store. Defaults to none.
	damage []planted
}

func (s stored) check(t *testing.T) {
	told := strings.TrimSuffix(s.file, filepath.Ext(s.file)) + ".told.txt"
	if *write != "" {
		store := s.make(t)
		save(t, filepath.Join("testdata", *write, s.file), store)
		save(t, filepath.Join("testdata", *write, told), s.tell(t, store))
	}
	promise{
		file: told,
		breaks: func(t *testing.T, old string) []string {
			release := filepath.Base(t.Name())
			store := load(t, filepath.Join("testdata", release, s.file))
			for _, x := range s.damage {
				t.Run("damaged", func(t *testing.T) { s.checkDamage(t, x, store, old) })
			}
			return missing(old, s.tell(t, store))
		},
	}.check(t)
}

// checkDamage fails the test if a damaged store passes for the original.
func (s stored) checkDamage(t *testing.T, x planted, store, old string) {
	if !strings.Contains(store, x.is) {
		t.Fatalf("%s does not contain %q", s.file, x.is)
	}
	breaks := missing(old, s.tell(t, strings.Replace(store, x.is, x.becomes, 1)))
	if !strings.Contains(strings.Join(breaks, "\n"), x.says) {
		t.Errorf("nothing says %q, after %q had been changed to %q: %q", x.says, x.is, x.becomes,
			breaks)
	}
}

// row is how many bytes a line of hexText has.
const row = 32

// hexText writes files as text: for each a line with its name and size, and then its bytes, but for
// rows of zeros.
func hexText(files map[string][]byte) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(&b, "-- %s %d --\n", name, len(files[name]))
		at := 0
		for part := range slices.Chunk(files[name], row) {
			if !bytes.Equal(part, make([]byte, len(part))) {
				fmt.Fprintf(&b, "%06x %x\n", at, part)
			}
			at += len(part)
		}
	}
	return b.String()
}

// files are the parts of a text, each of which follows a line with its name.
func files(text string) map[string]string {
	all := map[string]string{}
	for part := range strings.SplitSeq("\n"+text, "\n-- ") {
		if name, body, ok := strings.Cut(part, " --\n"); ok {
			all[name] = body + "\n"
		}
	}
	return all
}

// fromHex reads what hexText has written.
func fromHex(t *testing.T, text string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	for head, body := range files(text) {
		name, size, _ := strings.Cut(head, " ")
		n, err := strconv.Atoi(size)
		must(t, err)
		data := make([]byte, n)
		for line := range strings.Lines(body) {
			offset, part, ok := strings.Cut(strings.TrimSpace(line), " ")
			if !ok {
				continue
			}
			at, err := strconv.ParseInt(offset, 16, 64)
			if err == nil {
				_, err = hex.Decode(data[at:], []byte(part))
			}
			if err != nil {
				t.Fatalf("%s: %v", head, err)
			}
		}
		all[name] = data
	}
	return all
}
