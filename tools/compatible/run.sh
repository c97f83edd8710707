#!/usr/bin/env bash
# Fails if the last release offered something in Go or over HTTP that is gone now, or
# that means something else: run.sh COMMIT.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
release=$1
tmp=$(mktemp -d) && trap 'rm -rf "$tmp"' EXIT

# CommandVersion is meant to grow.
quiet() { sed '/^Ignoring internal package/d; /^- .*fsm.CommandVersion: value changed/d'; }
go build -modfile="$here/go.mod" -ldflags='-s -w' -o "$tmp/bin/" tool
PATH=$tmp/bin:$PATH

mkdir "$tmp/old"
git archive "$release" | tar -x -C "$tmp/old" || { echo "no commit $release: clone the repository with its history" >&2; exit 1; }
module=$(go list -m)
(cd "$tmp/old" && apidiff -m -w "$tmp/api" "$module") 2>&1 | quiet
apidiff -m -incompatible "$tmp/api" "$module" 2>&1 | quiet | tee "$tmp/changes"
# apidiff compares declarations. This program checks what callers of 0.4.0 can also depend on.
cp "$here/testdata/lifecycles.go" "$tmp/"
(cd "$tmp/old" && go run "$tmp/lifecycles.go") >"$tmp/printed"
go run "$tmp/lifecycles.go" | diff -u "$tmp/printed" -
oasdiff breaking --severity-levels "$here/severity.txt" --fail-on ERR "$tmp/old/docs/openapi.yaml" docs/openapi.yaml
[ ! -s "$tmp/changes" ]
