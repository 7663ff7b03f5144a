// Package docs embeds the manual, so a program can show the pages of its own version.
package docs

import "embed"

// Files holds the pages and their pictures. README.md is the index.
//
//go:embed *.md *.svg */*.md
var Files embed.FS
