version: "2"
linters:
  enable:
    - errorlint
    - exhaustive
    - forbidigo
    - godoclint
    - misspell
    - modernize
    - unparam
    - depguard
  settings:
    errcheck:
      # These fail when the other side is gone, which whatever follows tells.
      exclude-functions:
        - (net.Conn).SetDeadline
        - (net.Conn).SetWriteDeadline
        - (*net/http.ResponseController).SetReadDeadline
        - (*net/http.ResponseController).SetWriteDeadline
        - (net/http.ResponseWriter).Write
        - (github.com/hashicorp/raft.SnapshotSink).Cancel
    modernize:
      disable: [embedlit] # the name of an embedded struct, such as Key, tells the reader which fields belong together
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    lll: # test/run/lint.sh enables it for new lines
      line-length: 140
    gocritic: # and this one
      disable-all: true
      enabled-checks: [ruleguard]
      settings:
        ruleguard:
          failOn: all
          rules: ${base-path}/test/run/rules.go
    exhaustive:
      default-signifies-exhaustive: true
    forbidigo:
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for the condition, with a deadline
        - pattern: ^context\.TODO$
          msg: take a context from the caller
        - pattern: ^os\.Exit$
          msg: return the error; only mains end the process
    depguard:
      rules:
        # test/suites/arch keeps the rules between our own folders; these are the habits.
        errors:
          deny:
            - pkg: github.com/pkg/errors
              desc: fmt.Errorf with %w
            - pkg: io/ioutil
              desc: os and io
            - pkg: github.com/sirupsen/logrus
              desc: log/slog
  exclusions:
    generated: strict
    # Closing and removing on the way out, and printing: nobody could do anything about the error.
    presets: [std-error-handling]
    rules:
      # All parts of the daemon open through one generic interface, which unparam does not see.
      - path: ^meshd/[a-z]+\.go$
        linters: [unparam]
        text: '\.open - result'
      # A test asserts what it is about; what fails beside that shows there.
      - path: _test\.go$
        linters: [errcheck, errorlint, exhaustive, unparam]
      # Tests sleep in virtual time, and between two looks; benchmarks for as long as they measure.
      - path: (_test\.go$|^test/|test/[a-z]*\.go$)
        linters: [forbidigo]
        text: time\.Sleep
      - path: (^cmd/|main(_test)?\.go$|_test\.go$)
        linters: [forbidigo]
        text: os\.Exit
formatters:
  enable:
    - gofmt
    - goimports
  exclusions:
    generated: strict
