package main

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
)

const wheelMetadata = `Metadata-Version: 2.4
Name: gavel-tx-bin
Version: %s
Summary: ` + summary + `
Project-URL: Source, ` + homepage + `
License-Expression: ` + license + `
License-File: LICENSE
License-File: NOTICES
`

// packWheel stores the binary as a script, which pip installs in the environment's bin directory.
func packWheel(p payload) (file, error) {
	base := "gavel_tx_bin-" + p.version
	info := base + ".dist-info/"
	wheel := []byte("Wheel-Version: 1.0\nGenerator: gavel\nRoot-Is-Purelib: false\n")
	for tag := range strings.SplitSeq(p.wheelTags, ".") {
		wheel = fmt.Appendf(wheel, "Tag: py3-none-%s\n", tag)
	}
	entries := []file{
		{base + ".data/scripts/gavel", executable, p.binary},
		{info + "licenses/LICENSE", regular, p.license},
		{info + "licenses/NOTICES", regular, p.notices},
		{info + "METADATA", regular, fmt.Appendf(nil, wheelMetadata, p.version)},
		{info + "WHEEL", regular, wheel},
	}
	var record []byte
	for _, entry := range entries {
		sum := sha256.Sum256(entry.data)
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", entry.name,
			base64.RawURLEncoding.EncodeToString(sum[:]), len(entry.data))
	}
	record = fmt.Appendf(record, "%sRECORD,,\n", info)
	return packZip(base+"-py3-none-"+p.wheelTags+".whl",
		append(entries, file{info + "RECORD", regular, record}))
}

// packNPM names the platform in the manifest, so npm skips an optional package for another one.
func packNPM(p payload) (file, error) {
	name := "bin-" + p.npmOS + "-" + p.npmCPU
	manifest, err := json.MarshalIndent(map[string]any{
		"name": "@gavel-tx/" + name, "version": p.version,
		"description": summary, "homepage": homepage, "license": license,
		"os": []string{p.npmOS}, "cpu": []string{p.npmCPU},
		"bin": map[string]string{"gavel": "bin/gavel"},
		// Yarn would otherwise keep the binary in a zip file, where it cannot be executed.
		"preferUnplugged": true,
	}, "", "  ")
	if err != nil {
		return file{}, err
	}
	return packTarGzip("gavel-tx-"+name+"-"+p.version+".tgz", []file{
		{"package/package.json", regular, manifest},
		{"package/LICENSE", regular, p.license},
		{"package/NOTICES", regular, p.notices},
		{"package/bin/gavel", executable, p.binary},
	})
}

const mavenPOM = `<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.github.gavel-tx</groupId>
  <artifactId>gavel-bin</artifactId>
  <version>%s</version>
  <packaging>pom</packaging>
  <description>` + summary + `</description>
  <url>` + homepage + `</url>
  <licenses><license><name>` + license + `</name></license></licenses>
</project>
`

// packMaven returns a part of the repository gavel-maven, whose other parts have the Java client
// and the other platforms.
func packMaven(p payload) (file, error) {
	base := fmt.Sprintf("gavel-maven/io/github/gavel-tx/gavel-bin/%s/gavel-bin-%[1]s", p.version)
	jar, err := packZip(base+"-"+p.classifier+".jar", []file{
		{"META-INF/MANIFEST.MF", regular, []byte("Manifest-Version: 1.0\r\n\r\n")},
		{"META-INF/LICENSE", regular, p.license},
		{"META-INF/NOTICES", regular, p.notices},
		{"gavel-bin/" + p.classifier + "/gavel", executable, p.binary},
	})
	if err != nil {
		return file{}, err
	}
	var entries []file
	for _, f := range []file{jar, {base + ".pom", regular, fmt.Appendf(nil, mavenPOM, p.version)}} {
		// Maven warns about a file without this checksum.
		sum := fmt.Appendf(nil, "%x", sha1.Sum(f.data))
		entries = append(entries, f, file{f.name + ".sha1", regular, sum})
	}
	return packTarGzip("gavel-bin-maven-"+p.version+"-"+p.classifier+".tar.gz", entries)
}
