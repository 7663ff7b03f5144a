package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"time"
)

const (
	regular    fs.FileMode = 0o644
	executable fs.FileMode = 0o755
)

// file is an archive, or an entry in an archive.
type file struct {
	name string
	mode fs.FileMode
	data []byte
}

// entryTime is fixed, so the archives are reproducible.
func entryTime() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

func packZip(name string, entries []file) (file, error) {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, entry := range entries {
		header := &zip.FileHeader{Name: entry.name, Method: zip.Deflate, Modified: entryTime()}
		header.SetMode(entry.mode)
		w, err := archive.CreateHeader(header)
		if err == nil {
			_, err = w.Write(entry.data)
		}
		if err != nil {
			return file{}, fmt.Errorf("add %s to %s: %w", entry.name, name, err)
		}
	}
	err := archive.Close()
	return file{name, regular, out.Bytes()}, err
}

func packTarGzip(name string, entries []file) (file, error) {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressed)
	for _, entry := range entries {
		err := archive.WriteHeader(&tar.Header{Name: entry.name, Mode: int64(entry.mode),
			Size: int64(len(entry.data)), ModTime: entryTime()})
		if err == nil {
			_, err = archive.Write(entry.data)
		}
		if err != nil {
			return file{}, fmt.Errorf("add %s to %s: %w", entry.name, name, err)
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return file{name, regular, out.Bytes()}, err
}
