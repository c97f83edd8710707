#!/bin/sh
# Writes what "docker build" needs for one architecture into a directory: the Dockerfile, and a tar of the image's files.
# usage: image.sh BINARY ARCH DIRECTORY
set -eu
binary=$1 archive=$3/image_$2.tar
root=$(mktemp -d)
trap 'rm -r "$root"' EXIT

# The image's user may write to the data directory only.
mkdir -p "$root/var/lib/ha-dispatcher"
cp "$binary" "$root/ha-dispatcher"
add="tar --numeric-owner --mode=0755 --mtime=@${SOURCE_DATE_EPOCH:-0}"
$add --owner=0 --group=0 -C "$root" -cf "$archive" ha-dispatcher
$add --owner=65532 --group=65532 -C "$root" -rf "$archive" var/lib/ha-dispatcher
cp "$(dirname "$0")/Dockerfile" "$3"
