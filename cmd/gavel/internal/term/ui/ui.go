// Package ui is how commands talk: answers on standard output, as a table for people or JSON for
// programs, and everything else (progress, the journal, errors) on standard error.
package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/lmittmann/tint"
	"golang.org/x/term"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// IO is what a command may read and write besides files. Tests put buffers in.
type IO struct {
	Out, Err io.Writer
	// In is standard input, or nil for none.
	In io.Reader
	// Terminal says that Err is a terminal, where bars and colours are welcome.
	Terminal bool
	// Columns is the width of the terminal at Out, or 0 if lines may have any length.
	Columns int
	// Getenv reads the environment.
	Getenv func(string) string
	// Now is the wall clock.
	Now func() time.Time
	// Suggest completes the commands that the output suggests. It may be nil.
	Suggest *Suggester
}

// ProcessIO is the IO of this process.
func ProcessIO() IO {
	return IO{Out: os.Stdout, Err: os.Stderr, In: os.Stdin, Columns: outputColumns(),
		Terminal: term.IsTerminal(int(os.Stderr.Fd())), Getenv: os.Getenv, Now: time.Now}
}

// Format is the shape of an answer.
type Format string

// The formats.
const (
	Table Format = "table"
	JSON  Format = "json"
)

// String is the name of the format, as Set takes it.
func (f *Format) String() string { return string(*f) }

// Set accepts the name of a format.
func (f *Format) Set(s string) error {
	switch Format(s) {
	case Table, JSON:
		*f = Format(s)
		return nil
	}
	return fmt.Errorf("must be %q or %q (got %q)", Table, JSON, s)
}

// Type names the values in help texts.
func (f *Format) Type() string { return "table|json" }

// WriteTable writes a table to w: a header in capitals, and columns with nothing between them but
// space.
func WriteTable(w io.Writer, header []string, rows [][]string) {
	t := table.NewWriter()
	t.SetOutputMirror(lineTrimmer{w})
	style := table.StyleDefault
	style.Options = table.OptionsNoBordersAndSeparators
	style.Box.PaddingLeft, style.Box.PaddingRight = "", "  "
	style.Format.Header = text.FormatUpper
	t.SetStyle(style)
	t.AppendHeader(tableRow(header))
	for _, r := range rows {
		t.AppendRow(tableRow(r))
	}
	t.Render()
}

func tableRow(cells []string) table.Row {
	row := make(table.Row, len(cells))
	for i, c := range cells {
		row[i] = SanitizeLine(c)
	}
	return row
}

// lineTrimmer takes the spaces off the ends of lines, which only get in the way of copying.
type lineTrimmer struct{ w io.Writer }

func (l lineTrimmer) Write(p []byte) (int, error) {
	lines := strings.Split(string(p), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	if _, err := io.WriteString(l.w, strings.Join(lines, "\n")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteJSON writes v as indented JSON and a newline.
func WriteJSON(w io.Writer, v any) error {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("ui: encode the answer: %w", err)
	}
	_, err = fmt.Fprintf(w, "%s\n", escapeUnprintable(string(body)))
	return err
}

// WriteProto writes a message of the API in protobuf's JSON, every field included. protojson adds
// spaces at random, on purpose, so its output is indented anew: the same answer is the same bytes.
func WriteProto(w io.Writer, m proto.Message) error {
	raw, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("ui: encode the answer: %w", err)
	}
	var body bytes.Buffer
	if err := json.Indent(&body, raw, "", "  "); err != nil {
		return fmt.Errorf("ui: indent the answer: %w", err)
	}
	_, err = fmt.Fprintf(w, "%s\n", escapeUnprintable(body.String()))
	return err
}

// NewLogger writes the journal to standard error: text on a terminal, JSON elsewhere, unless format
// says "text" or "json". NO_COLOR is honoured. An event is one line, whatever is in its texts.
func (i IO) NewLogger(format string, level slog.Level) *slog.Logger {
	if format == "json" || format != "text" && !i.Terminal {
		return slog.New(slog.NewJSONHandler(jsonWriter{i.Err},
			&slog.HandlerOptions{Level: level, ReplaceAttr: i.completeFix}))
	}
	replace := func(groups []string, a slog.Attr) slog.Attr {
		return flattenMessage(groups, i.completeFix(groups, a))
	}
	o := &tint.Options{Level: level, TimeFormat: time.TimeOnly, ReplaceAttr: replace,
		NoColor: !i.Terminal || i.Getenv("NO_COLOR") != ""}
	if o.NoColor {
		return slog.New(tint.NewTextHandler(i.Err, o))
	}
	o.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
		return replaceEscapes(replace(groups, a))
	}
	return slog.New(tint.NewTextHandler(RawWriter(i.Err), o))
}

// completeFix adds this process's flags to the commands that a library suggests.
func (i IO) completeFix(_ []string, a slog.Attr) slog.Attr {
	if a.Key == "fix" {
		return slog.String(a.Key, i.Suggest.InText(a.Value.String()))
	}
	return a
}

// flattenMessage makes one line of a message. The handler quotes the texts that follow it.
func flattenMessage(groups []string, a slog.Attr) slog.Attr {
	if a.Key == slog.MessageKey && len(groups) == 0 {
		return slog.String(a.Key, SanitizeLine(a.Value.String()))
	}
	return a
}

// replaceEscapes keeps escape sequences out of a text: a handler with colours writes them as they
// are, and takes the four characters \x1b for the beginning of one.
func replaceEscapes(a slog.Attr) slog.Attr {
	text := a.Value.String()
	if _, ok := a.Value.Any().(slog.Level); ok || !strings.ContainsAny(text, "\x1b\\") {
		return a
	}
	return slog.String(a.Key, strings.NewReplacer("\x1b", "␛", `\x1b`, "␛").Replace(text))
}
