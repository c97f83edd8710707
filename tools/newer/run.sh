#!/usr/bin/env bash
# Follows the guide's cure for go-metrics, and tests the library with newer modules: run.sh MODULE@VERSION...
# `make test-newer` calls it, and sets GOFLAGS and GOTEST. The checkout stays as it is.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
module=$(go list -m)
tmp=$(mktemp -d) && trap 'rm -rf "$tmp"' EXIT
export GOWORK=off

fail() { echo "$*" >&2 && exit 1; }

# The guide shows the error as text, and the cure in the block after that.
block() { awk -v n="$1" '/^```text$/ { found = 1 } found && /^```/ { fences++; next } fences == 2 * n - 1' docs/library/guide.md; }
error=$(block 1 | sed 's/.*), //') # without the latest version, which will change
cure=$(block 2)
[[ $error == *go-metrics* && $cure == *go-metrics* ]] || fail "docs/library/guide.md lacks the error about go-metrics, or its cure"

upgrade() { # requires the modules, follows the cure, and checks that this has kept them
  local wanted
  for wanted; do go mod edit -require "$wanted"; done
  bash -ec "$cure"
  for wanted; do
    [ "$(go list -m "${wanted%@*}")" = "${wanted/@/ }" ] || fail "the cure has not kept $wanted"
  done
}

echo "a program that also imports memberlist"
mkdir "$tmp/program" && cd "$tmp/program"
printf 'package main\n\nimport _ "%s/raftstore"\nimport _ "github.com/hashicorp/memberlist"\n\nfunc main() {}\n' "$module" >main.go
go mod init example.com/program
go mod edit -replace "$module=$root"
memberlist=$(go list -m -f '{{.Path}}@{{.Version}}' github.com/hashicorp/memberlist@latest)
go mod edit -require "$memberlist"
if go mod tidy 2>"$tmp/said"; then fail "$memberlist needs no cure: update docs/library/guide.md"; fi
grep -qF "$error" "$tmp/said" || fail "docs/library/guide.md names another error than this: $(cat "$tmp/said")"
upgrade "$memberlist"
go build
upgrade "$memberlist" "$@"
go build

echo "the library with $*"
cd "$root"
cp go.mod go.sum "$tmp/"
export GOFLAGS="${GOFLAGS:-} '-modfile=$tmp/go.mod'"
upgrade "$@"

$GOTEST ./raftstore/internal/telemetry
$GOTEST -tags hashicorpmetrics ./raftstore/internal/telemetry

tests=$(grep -oE 'Test[A-Z][A-Za-z0-9_]*' raftstore/internal/workaround/DESIGN.md | sort -u)
tests+=$'\nTestMetricsReachPrometheus'
for name in $tests; do
  grep -rl --include='*_test.go' "^func $name(" ./raftstore >>"$tmp/files" || fail "there is no $name"
done
# shellcheck disable=SC2046
$GOTEST -run "^($(echo "$tests" | paste -s -d '|' -))\$" $(sed 's|/[^/]*$||' "$tmp/files" | sort -u)

SEED='' TIME='' $GOTEST -v -run '^TestSimulation$/^seed=[1-4]$' ./raftstore/internal/simulation
