#!/bin/sh
# Builds everything that a release consists of. "make release" calls it with a directory, the
# version and the linker's flags. The same commit and Go release give the same files.
set -eu
export DIST=$1 VERSION=$2 ldflags=$3 CGO_ENABLED=0
export SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
nfpm="go run -modfile=tools/release/go.mod github.com/goreleaser/nfpm/v2/cmd/nfpm"

# The help texts show these as defaults.
unset HA_DISPATCHER_SERVERS HA_DISPATCHER_TOKEN_FILE HA_DISPATCHER_CA

mkdir -p "$DIST"
[ -z "$(ls -A "$DIST")" ] || { echo "$DIST is not empty" >&2; exit 1; }
mkdir "$DIST/share"
bin/ha-dispatcher man "$DIST/share/man"
gzip -9n "$DIST"/share/man/*
for shell in bash zsh fish; do
  bin/ha-dispatcher completion $shell > "$DIST/share/$shell"
done
for ARCH in $ARCHS; do
  export ARCH
  binary=ha-dispatcher_${VERSION}_linux_$ARCH
  GOOS=linux GOARCH=$ARCH go build -trimpath -pgo cmd/ha-dispatcher/cpu.pgo -buildvcs=false -ldflags "$ldflags" -o "$DIST/$binary" ./cmd/ha-dispatcher
  for packager in deb rpm; do
    $nfpm package --config tools/release/nfpm.yaml --packager $packager --target "$DIST"
  done
  tools/release/image.sh "$DIST/$binary" "$ARCH" "$DIST"
done
rm -r "$DIST/share"
cd "$DIST"
sha256sum -- * > SHA256SUMS
cat SHA256SUMS
