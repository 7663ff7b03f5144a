# The standard linters that .golangci.yml lacks. They apply only to lines that have changed since
# version 0.3.0; scripts/lint passes its commit.
version: "2"

run:
  build-tags: [soak]
  relative-path-mode: cfg
  allow-parallel-runners: true

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: standard
  disable: [govet, staticcheck, unused]
  exclusions:
    # The errors of Close, Flush, printing and os.Remove need no check.
    presets: [std-error-handling]
