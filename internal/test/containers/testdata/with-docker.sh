#!/bin/sh
# Runs a command beside a private Docker daemon. Needs root and cgroups v1.
#
# usage: with-docker.sh ENGINE STATE COMMAND [ARGUMENT...]
#
# ENGINE holds Debian's unpacked packages. The daemon keeps its images, volumes and log in STATE, an empty directory.
#
# The daemon and the command share new namespaces. Their network has only loopback, their mounts are invisible to the
# machine, and all their processes end when the command does.
set -eu

# Docker cannot do without these. It does not get to see the others, so containers stay within the caller's memory limit.
controllers='cpu devices freezer'

remove_cgroups() {
  for controller in $controllers; do
    dir=/sys/fs/cgroup/$controller/$cgroup
    if [ -d "$dir" ]; then find "$dir" -depth -type d -delete; fi
  done
}

# No namespace takes the cgroups with it, so the script stays outside to remove them, and runs a second time inside.
if [ "$1" != --confined ]; then
  cgroup=ha-dispatcher-test-$$
  trap remove_cgroups EXIT
  trap 'exit 1' HUP INT TERM
  unshare --net --mount --pid --mount-proc --kill-child sh "$0" --confined "$cgroup" "$@"
  exit
fi
cgroup=$2 engine=$3 state=$4
shift 4

ip link set lo up
for dir in /sys/fs/cgroup/*; do
  case " $controllers " in
    *" ${dir##*/} "*) ;;
    *) [ -L "$dir" ] || umount "$dir" ;;
  esac
done
# The daemon may neither tune the kernel, nor leave files in the machine's /run and /opt.
mount --bind -o ro /proc/sys /proc/sys
mount -t tmpfs none /run
mount -t tmpfs none /opt

export PATH="$engine/usr/bin:$engine/usr/sbin:$PATH" DOCKER_HOST=unix:///run/private-docker.sock DOCKER_CONFIG="$state/client"
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_BUILDKIT
# By default, the key goes to /etc/docker.
printf '{"deprecated-key-path": "%s/key.json"}\n' "$state" > "$state/daemon.json"
dockerd --host "$DOCKER_HOST" --config-file "$state/daemon.json" --data-root "$state/data" --storage-driver overlay2 \
  --cgroup-parent "/$cgroup" --oom-score-adjust 0 --bridge none --iptables=false --ip-forward=false --ip-masq=false \
  --log-level warn > "$state/log" 2>&1 &
daemon=$!
deadline=$(($(date +%s) + 240))
until docker version > /dev/null 2>&1; do
  if ! kill -0 "$daemon" || [ "$(date +%s)" -gt "$deadline" ]; then
    echo 'the Docker daemon has not started:' >&2
    cat "$state/log" >&2
    exit 1
  fi
  sleep 0.2
done
"$@"
