package pghost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// TemplateVariable is an environment variable for test suites that start many servers. Set it to
// the [Config.Dir] of a stopped server. New clusters of the same major version are then copied from
// that template, five times faster than initdb. A copy has the template's password and its own
// system identifier.
const TemplateVariable = "GAVEL_PG_TEMPLATE"

// findTemplate returns the directory of the template for this server, or "" if it has none.
func (s *Server) findTemplate() (string, error) {
	dir := os.Getenv(TemplateVariable)
	if dir == "" || s.conf.StandbyOf != nil {
		return "", nil
	}
	version, err := os.ReadFile(filepath.Join(dir, "data", "PG_VERSION"))
	if err != nil {
		return "", fmt.Errorf("%s: %w", TemplateVariable, err)
	}
	if strings.TrimSpace(string(version)) != strconv.Itoa(s.inst.Major) {
		return "", nil
	}
	return dir, nil
}

// copyTemplate creates a cluster in dir by copying the template.
func (s *Server) copyTemplate(ctx context.Context, template, dir string) error {
	// cp runs as the server's user, which must own the files. cp may not be on the PATH.
	const cp = "/bin/cp"
	if _, err := s.host.Tool(ctx, cp, "-Rp", filepath.Join(template, "data"), dir); err != nil {
		return err
	}
	if _, err := s.host.Tool(ctx, cp, filepath.Join(template, "password"), s.Dir()); err != nil {
		return err
	}
	// The file has the template's port.
	if err := os.Remove(filepath.Join(dir, confFile)); err != nil {
		return err
	}
	return errors.Join(s.loadPassword(), renewSystemID(dir))
}

// walSystemID is the offset of the system identifier in a WAL segment (XLogLongPageHeaderData).
const walSystemID = 24

// renewSystemID gives a stopped cluster a new system identifier, which gavel uses to distinguish
// servers. The identifier is at the start of pg_control and in each WAL segment's header.
func renewSystemID(dir string) error {
	file := filepath.Join(dir, "global", "pg_control")
	control, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	// The checksum follows the fields that it covers, whose size depends on the version.
	order, table := binary.NativeEndian, crc32.MakeTable(crc32.Castagnoli)
	end := 8
	for ; end+4 <= len(control); end += 4 {
		if crc32.Checksum(control[:end], table) == order.Uint32(control[end:]) {
			break
		}
	}
	if end+4 > len(control) {
		return fmt.Errorf("%s has no valid checksum", file)
	}
	// The upper half is the time of initdb.
	order.PutUint64(control, order.Uint64(control)>>32<<32|uint64(rand.Uint32()))
	order.PutUint32(control[end:], crc32.Checksum(control[:end], table))
	segments, err := filepath.Glob(filepath.Join(dir, "pg_wal", "0*"))
	for _, segment := range segments {
		err = errors.Join(err, writeAt(segment, control[:8], walSystemID))
	}
	return errors.Join(err, writeAt(file, control, 0))
}

func writeAt(file string, data []byte, offset int64) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Close())
}
