# In this directory: CGO_ENABLED=0 GOOS=linux go build && DOCKER_BUILDKIT=1 docker build -t ledger:1 .
FROM scratch
COPY --chown=65532:65532 ledger /ledger
USER 65532:65532
# BuildKit creates this directory for the user above. A new volume that Docker mounts here gets the same owner.
WORKDIR /var/lib/ledger
EXPOSE 7301 8301
ENTRYPOINT ["/ledger"]
