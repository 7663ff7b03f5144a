package debug

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"

	"github.com/goccy/go-yaml"

	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/resource"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/scrape"
	"github.com/gavel-tx/gavel/cmd/gavel/internal/config/settings"
	"github.com/gavel-tx/gavel/internal/base/dsn"
	"github.com/gavel-tx/gavel/internal/coordinator/server/web"
)

func coordinatorFiles(c *scrape.Client) (files []bundleFile) {
	folder := "coordinator-" + strings.ReplaceAll(c.Addr, ":", "-") + "/"
	if c.Err != nil {
		return []bundleFile{{folder + "error.txt", "why it does not answer",
			func(context.Context) ([]byte, error) { return []byte(c.Err.Error()), nil }}}
	}
	for _, p := range [][3]string{
		{"metrics.txt", "/metrics", ""},
		{"ready.txt", "/readyz?verbose", ""},
		{"transactions.json", web.Path + "ListTransactions", `{"pageSize": 1000}`},
		{"goroutines.txt", "/debug/pprof/goroutine?debug=1", ""},
		{"heap.pprof", "/debug/pprof/heap", ""},
		{"cpu.pprof", "/debug/pprof/profile?seconds=1", ""},
	} {
		read := func(ctx context.Context) ([]byte, error) {
			method := http.MethodGet
			if p[2] != "" {
				method = http.MethodPost
			}
			return c.Do(ctx, method, p[1], p[2])
		}
		files = append(files, bundleFile{folder + p[0], p[1], read})
	}
	return files
}

// maxLogBytes is how much of the server log is taken.
const maxLogBytes = 1 << 20

// readTail reads the end of a file.
func readTail(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-maxLogBytes), maxLogBytes))
}

// marshalRedacted returns the settings with the URLs of databases and brokers as operators may see
// them.
func marshalRedacted(set settings.Coordinator, getenv func(string) string) ([]byte, error) {
	for _, urls := range []*map[string]string{&set.Resource, &set.Execute} {
		*urls = maps.Clone(*urls)
		for name, ref := range *urls {
			text, err := dsn.Source{Getenv: getenv}.Lookup(ref)
			target, bad := resource.Parse(text)
			if (*urls)[name] = target.String(); err != nil || bad != nil {
				(*urls)[name] = "[not readable]"
			}
		}
	}
	// The address of a receiver may have a secret in any part, such as the path of a webhook.
	set.Publish = maps.Clone(set.Publish)
	for topic, ref := range set.Publish {
		switch kind, _, _ := strings.Cut(ref, ":"); kind {
		case "env", "file":
		case "kafka", "nats", "http", "https":
			set.Publish[topic] = kind + "://[left out]"
		default:
			set.Publish[topic] = "[not readable]"
		}
	}
	return yaml.Marshal(set)
}

// secrets are texts that no file of the bundle may have.
type secrets []string

// collectPasswords returns those in the URLs of databases and brokers. Nothing prints them, but a
// server log may have come from elsewhere.
func collectPasswords(set settings.Coordinator, getenv func(string) string) (all secrets) {
	src := dsn.Source{Getenv: getenv}
	all = src.Secrets(set.Data)
	for _, urls := range []map[string]string{set.Resource, set.Execute, set.Publish} {
		for _, ref := range urls {
			all = append(all, src.Secrets(ref)...)
		}
	}
	return all
}

// redact replaces the secrets in a text.
func (s secrets) redact(text []byte) []byte {
	for _, secret := range s {
		if secret != "" {
			text = bytes.ReplaceAll(text, []byte(secret), []byte("[password]"))
		}
	}
	return text
}

func writeArchive(to io.Writer, files []bundleFile, read func(bundleFile) []byte) error {
	zip := gzip.NewWriter(to)
	archive := tar.NewWriter(zip)
	for _, p := range files {
		body := read(p)
		if err := archive.WriteHeader(&tar.Header{Name: "gavel-debug/" + p.name, Mode: 0o600,
			Size: int64(len(body))}); err != nil {
			return fmt.Errorf("write %s: %w", p.name, err)
		}
		if _, err := archive.Write(body); err != nil {
			return fmt.Errorf("write %s: %w", p.name, err)
		}
	}
	return errors.Join(archive.Close(), zip.Close())
}
