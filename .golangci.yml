# golangci-lint, pinned in tools/go.mod; run by `make lint`.
version: "2"
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  default: none
  enable:
    - bodyclose
    - errcheck
    - errorlint # errors are wrapped across packages: compare with errors.Is
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars
    - wastedassign
  settings:
    errcheck:
      exclude-functions:
        - (net/http.ResponseWriter).Write # a client that is gone is no error of ours
        - (net.Conn).SetDeadline # fails on a closed connection, and so will the next read
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (*bufio.Reader).Discard # of what was peeked at
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      enable-all-rules: false
      rules:
        - name: blank-imports
        - name: context-as-argument
          arguments:
            - allow-types-before: "*testing.T,testing.TB"
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck, disableChecksOnMethods]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: receiver-naming
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: waitgroup-by-value
    sloglint:
      no-mixed-args: true
      key-naming-case: snake
    staticcheck:
      # Many messages are Spark's or Mesos's, to the letter: hence no ST1005.
      checks: [all, -ST1005, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      - path: _test\.go$
        linters: [revive]
        text: "exported|package-comments|context-as-argument"
      - path: _test\.go$
        linters: [bodyclose, errcheck, errorlint] # a helper closes; a test checks what came of it
formatters:
  enable: [gofmt]
  exclusions:
    generated: strict
