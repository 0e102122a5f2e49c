version: "2"
run:
  allow-parallel-runners: true # for several checkouts
  build-tags: [slow, external, browser, soak, eager]
linters:
  default: standard
  enable:
    - bodyclose
    - copyloopvar
    - errorlint
    - forbidigo
    - gocritic
    - lll
    - misspell
    - nilerr
    - noctx
    - nolintlint
    - revive
    - unconvert
    - unparam
  settings:
    lll:
      line-length: 140
      tab-width: 4
    misspell:
      ignore-rules: [mosquitto] # the MQTT broker
    staticcheck:
      checks: [all, "-QF*", "-ST1000", "-ST1003", "-ST1005", "-ST1020", "-ST1021", "-ST1022"]
    gocritic:
      disabled-checks: [captLocal] # L is the conventional name of a Lua state
    forbidigo:
      forbid:
        - pattern: ^L\.(Check|Opt)(Int|Int64|Number|String)$
          msg: gopher-lua converts strings and numbers by Go's rules; use framework/luahost/internal/engine/arguments.go
        - pattern: ^chromedp\.Navigate(Back|Forward)?$
          msg: this fails if the page is still navigating; use the helpers in cmd/station/e2e/browser/navigate_test.go
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
          disabled: true # user-facing errors are full sentences
        - name: indent-error-flow
        - name: receiver-naming
        - name: unused-parameter
          disabled: true
    errcheck:
      exclude-functions:
        - fmt.Fprintln
        - fmt.Fprintf
        - fmt.Fprint
        - (github.com/dbbasic/station/plugins/storage-tsv/vfs.File).Close # durable data is synced before Close
  exclusions:
    generated: strict
    rules:
      - path: _test\.go|/stationtest/|/pgtest/|/workspacetest/
        linters: [noctx, unparam]
      - path: framework/luahost/ # staticcheck does not know that raising a Lua error never returns
        text: SA5011
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/dbbasic/station]
