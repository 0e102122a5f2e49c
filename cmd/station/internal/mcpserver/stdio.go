package mcpserver

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// Stdio returns a transport for standard input and output. Unlike mcp.StdioTransport, it responds to an invalid line with a JSON-RPC
// error instead of ending the session.
func Stdio() mcp.Transport {
	valid, w := io.Pipe()
	// filterLines and the SDK both write to standard output. Their lines cannot get mixed up because each line is written with a single
	// Write call, and os.File serializes those calls.
	go func() { w.CloseWithError(filterLines(os.Stdin, w, os.Stdout)) }()
	return &mcp.IOTransport{Reader: valid, Writer: nopCloser{os.Stdout}, MaxLineLength: -1} // filterLines enforces the limit
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// filterLines reads lines from in and copies those that are JSON-RPC messages to the valid writer. For every other non-blank line, it
// writes an error response to out. It returns the first I/O error, which is io.EOF at the end of the input.
func filterLines(in io.Reader, valid, out io.Writer) error {
	lines := bufio.NewReaderSize(in, mcp.DefaultMaxLineLength)
	for {
		line, readErr := lines.ReadSlice('\n')
		tooLong := errors.Is(readErr, bufio.ErrBufferFull)
		for errors.Is(readErr, bufio.ErrBufferFull) {
			_, readErr = lines.ReadSlice('\n')
		}
		line = bytes.TrimSpace(line)
		var err error
		switch {
		case tooLong:
			err = reject(out, jsonrpc.CodeParseError, "Parse error: the line is too long.")
		case len(line) == 0:
		case !json.Valid(line):
			err = reject(out, jsonrpc.CodeParseError, "Parse error: each line must be one JSON value.")
		case !isMessage(line):
			err = reject(out, jsonrpc.CodeInvalidRequest, "Invalid request: each line must be one JSON-RPC 2.0 message, not a batch.")
		default:
			_, err = fmt.Fprintf(valid, "%s\n", line)
		}
		if err != nil {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}

func isMessage(line []byte) bool {
	_, err := jsonrpc.DecodeMessage(line)
	return err == nil
}

// reject writes an error response for a line whose request ID is unknown. message must be printable ASCII.
func reject(out io.Writer, code int, message string) error {
	_, err := fmt.Fprintf(out, `{"jsonrpc":"2.0","id":null,"error":{"code":%d,"message":%q}}`+"\n", code, message)
	return err
}
