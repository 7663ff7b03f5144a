#!/usr/bin/env bash
# The last lines of `make test`, for which gotestsum runs this: the expensive packages, what the layers of tests
# say that they did, and the counts, subtests included. It fails, and make with it,
# if a test was skipped or none has passed: such a run has shown nothing.
set -euo pipefail
sed -nE 's/.*"Package":"([^"]+)".*"Output":"CPU time: ([0-9]+) s user, ([0-9]+) s system.*/\2 \3 \1/p' "$GOTESTSUM_JSONFILE" |
  awk '$1 + $2 >= 20 { printf "%4d s of CPU time: %s\n", $1 + $2, $3 }' | sort -rn
layer='(explore|sim|log|crash|mutants): .*'
sed -nE 's/.*"Output":"( +[^ ]+\.go:[0-9]+: )?('"$layer"')\\n"\}$/\2/p' "$GOTESTSUM_JSONFILE" | sort
# If -run matches no subtest, the parent test passes and Go only prints a warning. Field 12 is the package.
passed=$(awk -F '"' '/"Action":"pass".*"Test":/ { passed[$12]++ }
  /"Output":"testing: warning: no tests to run/ && !/"Test":/ { unmatched[$12] }
  END { for (p in passed) if (!(p in unmatched)) sum += passed[p]; print sum + 0 }' "$GOTESTSUM_JSONFILE")
mv "$GOTESTSUM_JSONFILE" "${GOTESTSUM_JSONFILE%.*}" # without the process id
skipped=
((TESTS_SKIPPED == 0)) || skipped=", $TESTS_SKIPPED skipped"
((passed + TESTS_FAILED + TESTS_SKIPPED > 0)) ||
  echo "No test has run. Check PKG and -run. Tests with a build tag run in make test-gate or make soak."
echo "tests: $passed passed, $TESTS_FAILED failed$skipped"
((TESTS_SKIPPED == 0 && passed > 0))
