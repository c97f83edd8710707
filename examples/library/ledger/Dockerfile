# In this directory: CGO_ENABLED=0 GOOS=linux go build && docker build -t ledger:1 .
FROM scratch
COPY --chown=65532:65532 ledger /ledger
USER 65532:65532
EXPOSE 7301 8301
ENTRYPOINT ["/ledger"]
