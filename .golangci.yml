version: "2"
run:
  allow-parallel-runners: true # of several checkouts
  build-tags: [slow, external, browser, soak]
linters:
  default: standard
  enable:
    - bodyclose
    - copyloopvar
    - errorlint
    - forbidigo
    - gocritic
    - misspell
    - nilerr
    - noctx
    - nolintlint
    - revive
    - unconvert
    - unparam
  settings:
    misspell:
      ignore-rules: [mosquitto] # the MQTT broker
    staticcheck:
      checks: [all, "-QF*", "-ST1000", "-ST1003", "-ST1005", "-ST1020", "-ST1021", "-ST1022"]
    gocritic:
      disabled-checks: [captLocal] # L is what everybody calls a Lua thread
    forbidigo:
      forbid:
        - pattern: ^L\.(Check|Opt)(Int|Int64|Number|String)$
          msg: the library converts texts and numbers as Go does; framework/luahost/internal/engine/arguments.go does it as Lua
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: error-strings
          disabled: true # what people read is a sentence
        - name: indent-error-flow
        - name: receiver-naming
        - name: unused-parameter
          disabled: true
    errcheck:
      exclude-functions:
        - fmt.Fprintln
        - fmt.Fprintf
        - fmt.Fprint
        - (github.com/dbbasic/station/plugins/storage-tsv/vfs.File).Close # what must last was synced before
  exclusions:
    generated: strict
    rules:
      - path: _test\.go|/stationtest/
        linters: [noctx, unparam]
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/dbbasic/station]
