package fence

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/gavel-tx/gavel/internal/base/disk"
	"github.com/gavel-tx/gavel/txn"
)

const fileHeader = "gavel fences 1\n"

// Read returns the highest fence of each log, as stored by [Write]. A missing file yields an empty
// map. A damaged file is an error, because ignoring it would silently disable fencing.
func Read(path string) (map[txn.LogID]txn.Fence, error) {
	body, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return map[txn.LogID]txn.Fence{}, nil
	}
	if err != nil {
		return nil, err
	}
	return parseFences(body)
}

// Write replaces a file of fences:
//
//	gavel fences 1
//	<log id> <epoch> <LSN>        one line per log, sorted by ID
//	crc32c <8 hex digits>         over all bytes above
//
// The file is durable on return. The replacement is atomic, even across a crash. Write creates a
// new file each time, because a file's pages cannot be trusted after a failed fsync.
func Write(path string, seen map[txn.LogID]txn.Fence) error {
	return replaceFile(path, formatFences(seen))
}

func formatFences(seen map[txn.LogID]txn.Fence) []byte {
	var b bytes.Buffer
	b.WriteString(fileHeader)
	for _, log := range slices.SortedFunc(maps.Keys(seen), cmp.Compare[txn.LogID]) {
		fmt.Fprintf(&b, "%s %d %d\n", log, seen[log].Epoch, seen[log].LSN)
	}
	fmt.Fprintf(&b, "crc32c %08x\n", checksum(b.Bytes()))
	return b.Bytes()
}

// parseFences accepts exactly the output of formatFences.
func parseFences(body []byte) (map[txn.LogID]txn.Fence, error) {
	seen := map[txn.LogID]txn.Fence{}
	lines := bytes.Split(body, []byte("\n"))
	for _, line := range lines[min(1, len(lines)):] {
		var text string
		var f txn.Fence
		n, _ := fmt.Sscanf(string(line), "%s %d %d", &text, &f.Epoch, &f.LSN)
		if n != 3 {
			break
		}
		log, err := txn.ParseLogID(text)
		if err != nil {
			return nil, err
		}
		f.Log = log
		seen[log] = f
	}
	if !bytes.Equal(formatFences(seen), body) {
		return nil, errors.New("the file is damaged, or of another version")
	}
	return seen, nil
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// replaceFile puts body into path durably: temporary file, fsync, rename, fsync of the directory.
func replaceFile(path string, body []byte) (err error) {
	tmp := path + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	file, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(body)
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return disk.SyncDir(filepath.Dir(path))
}
