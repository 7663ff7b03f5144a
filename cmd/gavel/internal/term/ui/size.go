package ui

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"
)

// sizeUnits are the units of a size, each 1024 times the one before.
var sizeUnits = [...]string{"B", "KiB", "MiB", "GiB", "TiB"}

// FormatSize is a number of bytes for operators, e.g. "64 MiB".
func FormatSize(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// Size is a number of bytes above zero that a flag or a URL gives, e.g. 512MiB. Zero is one that
// was not given.
type Size int64

// String is the size as it can be given, or nothing where it was not.
func (s *Size) String() string {
	if *s == 0 {
		return ""
	}
	n, i := int64(*s), 0
	for n%1024 == 0 && i < len(sizeUnits)-1 {
		n, i = n/1024, i+1
	}
	return fmt.Sprint(n, sizeUnits[i])
}

// sizePattern rejects a number without a unit, and a comma. The library reads 1,5GiB as 15GiB.
var sizePattern = regexp.MustCompile(`(?i)^[0-9.]{1,40} ?[a-z]+$`)

// Set reads a number with a unit, in any letter case. GiB and Gi are powers of 1024, and GB and G
// powers of 1000. A fraction of a byte is dropped.
func (s *Size) Set(text string) error {
	text = strings.Join(strings.Fields(text), " ")
	n, err := humanize.ParseBigBytes(text)
	if err != nil || !sizePattern.MatchString(text) || !n.IsInt64() || n.Sign() == 0 {
		return errors.New("a size must be a number above 0 with a unit, for example 512MiB, " +
			"1.5GiB or 10GB")
	}
	*s = Size(n.Int64())
	return nil
}

// Type names the values in help texts.
func (s *Size) Type() string { return "SIZE" }
